// The cost of the inspector and telemetry, inside all four services. The same small batch of orders goes through the warm shop
// hundreds of times, with the variants in shuffled rounds. A batch is timed from its first request to its last answer, so no order
// counts for two variants; a round is short, so a slow moment of the machine hits all of them. `--seconds` sets the duration.
import { once, setMaxListeners } from 'node:events';
import { get } from 'node:http';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { seededRandom, systemRuntime } from '@quorate/runtime';
import { compiled } from '@quorate/testing';
import { readable, reportNote, reportTable } from '@quorate/testing/bench';
import { embeddedDatabases } from '../demo/databases.js';
import { placeOrders, stockUp } from '../demo/drive.js';
import { makePlan, shuffle } from '../demo/plan.js';
import { ShopProcesses } from '../demo/processes.js';
import { SERVICES } from '../src/lib/names.js';
import type { Observer, Reading } from './observers.js';

const { values } = parseArgs({ options: { seconds: { type: 'string', default: '170' } } });
const TOTAL_MS = 1_000 * Number(values.seconds);
const WARM_UP_MS = TOTAL_MS / 10;
/** All are placed at once, to keep the machine busy: with time to spare, any overhead would hide. */
const BATCH = 32;
/** An open page reads once in this time. */
const REFRESH_MS = 1_000;
const token = 'only-for-this-benchmark';

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);
const mean = (numbers: readonly number[]): number => sum(numbers) / numbers.length;
const variant = (name: string, observer: Observer, isWatched = false) => ({
  name,
  observer,
  isWatched,
  ms: [] as number[],
  cpuUs: [] as number[],
});
const bare = variant('nothing', 'none');
const sdk = variant("the SDK's context alone", 'sdk');
const telemetry = variant('telemetry, every span', 'telemetry');
const variants = [
  bare,
  variant('inspector, closed', 'inspector'),
  variant('inspector, open', 'inspector', true),
  sdk,
  telemetry,
];

await using databases = await embeddedDatabases();
const preload = pathToFileURL(await compiled(join(import.meta.dirname, 'observers.ts'))).href;
await using shop = await ShopProcesses.start(databases.urls, {
  nodeFlags: ['--import', preload],
  env: { INSPECTOR_TOKEN: token },
});
const { signal } = new AbortController();
setMaxListeners(0, signal);
const plan = makePlan(300_000, 1);
await stockUp(plan, shop.addresses, signal);
const batch = plan.orders.filter(({ kind }) => kind === 'fine').slice(0, BATCH);
let [batches, views, nextViewMs] = [0, 0, REFRESH_MS];

/** The address is that of the order service, the totals are those of all four. */
async function switchTo(observer: Observer): Promise<Reading> {
  const readings = await Promise.all(
    SERVICES.map(async (name) => {
      const child = shop.processOf(name);
      if (child === undefined) throw new Error(`${name} has died:\n${shop.logOf(name)}`);
      child.send(observer);
      return (await once(child, 'message'))[0] as Reading;
    }),
  );
  return {
    address: readings[0]?.address ?? '',
    spans: sum(readings.map(({ spans }) => spans)),
    cpuUs: sum(readings.map(({ cpuUs }) => cpuUs)),
  };
}

/** Resolves with the milliseconds until all orders are confirmed. */
async function placeBatch(): Promise<number> {
  batches++;
  const orders = batch.map((order, index) => ({ ...order, idempotencyKey: `${batches}-${index}` }));
  const startedMs = systemRuntime.monotonic();
  const ended = await placeOrders(orders, shop.addresses, 0, { placed() {}, ended() {} }, signal, BATCH);
  const failed = ended.find(({ order }) => order.state !== 'confirmed');
  if (failed !== undefined) throw new Error(`an order was cancelled: ${String(failed.order.reason)}`);
  return systemRuntime.monotonic() - startedMs;
}

/** Reads the sagas once for each second that watched batches take together, like a page on another machine. */
async function placeWatchedBatch(address: string): Promise<number> {
  const view = (): void => {
    nextViewMs += REFRESH_MS;
    get(`${address}?panel=Sagas`, { agent: false, headers: { authorization: `Bearer ${token}` } }, (rows) =>
      rows.once('data', (chunk: Buffer) => {
        if (!chunk.includes('"rows"')) throw new Error(`the inspector answered ${chunk.toString()}`);
        views++;
        rows.destroy();
      }),
    );
  };
  const timer = systemRuntime.setTimer(Math.max(0, nextViewMs), view);
  const ms = await placeBatch();
  timer.cancel();
  nextViewMs -= ms;
  return ms;
}

const idleMs = (): number => mean(cpus().map(({ times }) => times.idle));
const [idleBefore, beganMs] = [idleMs(), systemRuntime.monotonic()];
const elapsedMs = (): number => systemRuntime.monotonic() - beganMs;
const random = seededRandom(1);
while (elapsedMs() < TOTAL_MS) {
  const isWarm = elapsedMs() > WARM_UP_MS;
  for (const { observer, isWatched, ms, cpuUs } of shuffle(variants, (bound) =>
    Math.floor(random() * bound),
  )) {
    const before = await switchTo(observer);
    const tookMs = await (isWatched ? placeWatchedBatch(before.address) : placeBatch());
    const after = await switchTo('none');
    if (!isWarm) continue;
    ms.push(tookMs);
    cpuUs.push(after.cpuUs - before.cpuUs);
  }
}
const busy = 100 * (1 - (idleMs() - idleBefore) / elapsedMs());
const { spans } = await switchTo('none');

/** The geometric mean of the ratios within rounds, with two standard errors. */
function compared(own: readonly number[], base: readonly number[]): string {
  const logs = own.map((value, round) => Math.log(value / (base[round] ?? Number.NaN)));
  const centre = mean(logs);
  const error = Math.sqrt(mean(logs.map((one) => (one - centre) ** 2)) / (logs.length - 1));
  return `${Math.exp(centre).toFixed(3)} ± ${(2 * error * Math.exp(centre)).toFixed(3)}`;
}
reportTable(
  `${databases.description.replace(/ \(.*/, '')}, ${bare.ms.length} rounds of ${BATCH} orders, CPUs ${busy.toFixed(0)} % busy, ${spans} spans, ${views} views; ± is two standard errors`,
  Object.fromEntries(
    variants.map(({ name, ms, cpuUs }) => [
      name,
      {
        'orders per second': readable((1_000 * BATCH) / mean(ms)),
        'relative to the first row': compared(bare.ms, ms),
        "services' CPU µs an order": (mean(cpuUs) / BATCH).toFixed(0),
        'CPU relative to the first row': compared(cpuUs, bare.cpuUs),
      },
    ]),
  ),
);
reportNote(`Telemetry reaches ${compared(sdk.ms, telemetry.ms)} of the rate with the SDK's context alone.`);
