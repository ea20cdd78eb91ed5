// The cost of the inspector and telemetry: confirmed orders a second, with each of them inside all four services, in
// shuffled rounds of one run. The viewer is a client that follows the sagas; a browser would be on another machine.
import { once, setMaxListeners } from 'node:events';
import { get } from 'node:http';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { compiled } from '@quorate/testing';
import { readable } from '@quorate/testing/bench';
import { embeddedDatabases } from '../src/demo/databases.js';
import { placeOrders, stockUp } from '../src/demo/drive.js';
import { makePlan, shuffle } from '../src/demo/plan.js';
import { ShopProcesses } from '../src/demo/processes.js';
import { SERVICES } from '../src/lib/names.js';
import type { Observer } from './observers.js';

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '14' } } });
const ROUNDS = Number(values.rounds);
const WARM_UP_ROUNDS = 2;
/** The inspector reads once in this time. */
const WINDOW_MS = 1_000;
/** Enough to keep the machine busy: with time to spare, any overhead would hide. */
const CLIENTS = 96;
const token = 'only-for-this-benchmark';

const mean = (numbers: readonly number[]): number =>
  numbers.reduce((sum, one) => sum + one, 0) / numbers.length;
const variant = (name: string, observer: Observer, isWatched = false) => ({
  name,
  observer,
  isWatched,
  rates: [] as number[],
});
const [bare, sdk, telemetry] = [
  variant('nothing', 'none'),
  variant("the SDK's context alone", 'sdk'),
  variant('telemetry, every span', 'telemetry'),
];
const variants = [
  bare,
  variant('inspector, closed', 'inspector'),
  variant('inspector, open', 'inspector', true),
  sdk,
  telemetry,
];

await using databases = await embeddedDatabases();
const preload = pathToFileURL(await compiled(join(import.meta.dirname, 'observers.ts'))).href;
await using shop = await ShopProcesses.start(databases.urls, { nodeFlags: ['--import', preload] });

const switchTo = (observer: Observer) =>
  Promise.all(
    SERVICES.map(async (name) => {
      const child = shop.processOf(name);
      if (child === undefined) throw new Error(`${name} has died:\n${shop.logOf(name)}`);
      child.send({ observer, token });
      return (await once(child, 'message'))[0] as { address?: string; spans: number };
    }),
  );

const stop = new AbortController();
setMaxListeners(0, stop.signal);
const plan = makePlan(100_000, 1);
await stockUp(plan, shop.addresses, stop.signal);
let [confirmed, viewedBytes] = [0, 0];
const load = placeOrders(
  plan.orders.filter(({ kind }) => kind === 'fine'),
  shop.addresses,
  0,
  { placed: () => {}, ended: ({ order }) => (confirmed += Number(order.state === 'confirmed')) },
  stop.signal,
  CLIENTS,
).then(
  () => Promise.reject(new Error('the orders ran out: take fewer rounds')),
  (error: unknown) => {
    if (!stop.signal.aborted) throw error;
  },
);

const idleMs = (): number => mean(cpus().map(({ times }) => times.idle));
const [idleBefore, beganMs] = [idleMs(), systemRuntime.monotonic()];
const random = seededRandom(1);
for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
  for (const { observer, isWatched, rates } of shuffle(variants, (bound) => Math.floor(random() * bound))) {
    const [order] = await switchTo(observer);
    const [before, startedMs] = [confirmed, systemRuntime.monotonic()];
    if (isWatched) {
      // The next switch ends the connection.
      get(
        `${String(order?.address)}?panel=Sagas`,
        { agent: false, headers: { authorization: `Bearer ${token}` } },
        (rows) => rows.on('data', (chunk: Buffer) => (viewedBytes += chunk.length)),
      ).on('error', () => {});
    }
    await sleep(systemRuntime, WINDOW_MS);
    if (round >= 0) rates.push((1_000 * (confirmed - before)) / (systemRuntime.monotonic() - startedMs));
  }
}
const busy = 100 * (1 - (idleMs() - idleBefore) / (systemRuntime.monotonic() - beganMs));
const spans = (await switchTo('none')).reduce((sum, one) => sum + one.spans, 0);
stop.abort();
await load;

/** The ratio of the means, with two standard errors from the differences within rounds. */
function compared(own: readonly number[], base: readonly number[]): string {
  const differences = own.map((rate, round) => (rate - (base[round] ?? 0)) / mean(base));
  const error = Math.sqrt(mean(differences.map((one) => (one - mean(differences)) ** 2)) / (own.length - 1));
  return `${(1 + mean(differences)).toFixed(3)} ± ${(2 * error).toFixed(3)}`;
}
console.log(
  `${databases.description.replace(/ \(.*/, '')}, ${ROUNDS} rounds, CPUs ${busy.toFixed(0)} % busy, ${spans} spans, ${viewedBytes} bytes viewed; ± is two standard errors`,
);
for (const { name, rates } of variants)
  console.log(
    `${name.padEnd(26)} ${readable(mean(rates)).padStart(5)} orders/s  ${compared(rates, bare.rates)}`,
  );
console.log(`${"telemetry to the SDK's context alone".padEnd(42)} ${compared(telemetry.rates, sdk.rates)}`);
