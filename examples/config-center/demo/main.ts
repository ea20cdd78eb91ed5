// Three services keep their configuration and their addresses among themselves. Each step of the story says what must hold,
// and is checked. Exit code 0: all of it did.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { PublishOptions } from '@quorate/config-and-naming';
import { errorCode, retry, sleep, systemRuntime } from '@quorate/runtime';
import { createMemoryNetwork } from '@quorate/transport';
import { dashboard } from './dashboard.ts';
import { type Service, startService } from '../src/service.ts';

const MEMBERS = ['a', 'b', 'c'];
const LIMIT_MS = 60_000;
/** A viewer gets this time to read each step, in milliseconds. */
const READING_MS = 2_500;

const { once } = parseArgs({ options: { once: { type: 'boolean', default: false } } }).values;
const isLive = !once && process.stdout.isTTY;

const directory = await mkdtemp(join(tmpdir(), 'config-center-'));
const network = createMemoryNetwork();
const services = new Map<string, Service>();
const service = (id: string): Service => {
  const found = services.get(id);
  if (found === undefined) throw new Error(`${id} does not run`);
  return found;
};
const everywhere = (holds: (one: Service) => boolean): Promise<void> =>
  until(() => [...services.values()].every(holds));

/** Waits for something that must happen soon. */
async function until(holds: () => boolean): Promise<void> {
  const deadline = systemRuntime.monotonic() + LIMIT_MS;
  while (!holds()) {
    if (systemRuntime.monotonic() > deadline) throw new Error(`not within ${String(LIMIT_MS)} ms`);
    await sleep(systemRuntime, 10);
  }
}

function must(holds: boolean, what: string): void {
  if (!holds) throw new Error(what);
}

async function start(id: string): Promise<void> {
  // The story cuts the network on purpose, and shows the state itself.
  services.set(id, await startService(network.link(id), MEMBERS, directory, () => undefined));
}

/**
 * Makes a version exactly once, and says whether this service made it. An election can leave the outcome of a call unknown;
 * `ifVersion` makes it safe to repeat.
 */
function release(
  id: string,
  version: number,
  call: (config: Service['config'], options: PublishOptions) => Promise<unknown>,
): Promise<boolean> {
  const { config } = service(id);
  const attempt = async (number: number): Promise<boolean> => {
    try {
      await call(config, { author: id, ifVersion: version - 1 });
      return true;
    } catch (error) {
      if (errorCode(error) !== 'CONFIG_CONFLICT') throw error;
      return (
        number > 1 && (await config.history()).some((one) => one.version === version && one.author === id)
      );
    }
  };
  return retry(systemRuntime, attempt, { attempts: 10 });
}

const story: readonly (readonly [promise: string, step: () => Promise<void>])[] = [
  [
    'Three services start and find each other, without a server of its own',
    async () => {
      await Promise.all(MEMBERS.map(start));
      await everywhere(({ naming }) => naming.lookup('greeter').length === 3);
      must((await service('a').greet()).startsWith('Hello from '), 'nobody greets');
    },
  ],
  [
    'A value changes on one service and arrives at all, without a restart',
    async () => {
      await release('a', 1, (config, options) => config.publish({ greeting: 'Good morning' }, options));
      await everywhere(({ config }) => config.get('greeting') === 'Good morning');
      must((await service('b').greet()).startsWith('Good morning from '), 'the old greeting');
    },
  ],
  [
    'A bad value is refused where it is published',
    async () => {
      const code = await service('b')
        .config.publish({ limit: -5 })
        .then(() => 'published', errorCode);
      must(code === 'CONFIG_INVALID', `it was ${String(code)}`);
    },
  ],
  [
    'Two publish on the same version: one wins, the other is told',
    async () => {
      const publish = (id: string, limit: number) =>
        release(id, 2, (config, options) => config.publish({ limit }, options));
      const outcomes = await Promise.all([publish('a', 10), publish('b', 20)]);
      must(outcomes[0] !== outcomes[1], outcomes[0] ? 'both won' : 'neither won');
    },
  ],
  [
    'Two trials run at once, each on one service',
    async () => {
      await release('a', 3, (config, options) =>
        config.publish({ greeting: 'Good day' }, { ...options, to: { labels: { id: 'b' } } }),
      );
      await release('b', 4, (config, options) =>
        config.publish({ limit: 1 }, { ...options, to: { labels: { id: 'c' } } }),
      );
      await everywhere(({ config }) => config.status.version === 4);
      await everywhere(({ id, config }) => (config.get('greeting') === 'Good day') === (id === 'b'));
      await everywhere(({ id, config }) => (config.get('limit') === 1) === (id === 'c'));
    },
  ],
  [
    'One trial is promoted, and the other goes on until it is aborted',
    async () => {
      await release('a', 5, (config, options) => config.promote('greeting', options));
      await everywhere(({ config }) => config.get('greeting') === 'Good day');
      await everywhere(({ id, config }) => (config.get('limit') === 1) === (id === 'c'));
      await release('b', 6, (config, options) => config.abort('limit', options));
      await everywhere(({ config }) => config.status.version === 6 && config.get('limit') !== 1);
    },
  ],
  [
    'The first version comes back with one call',
    async () => {
      await release('c', 7, (config, options) => config.publish({ greeting: 'Oops' }, options));
      await release('c', 8, (config, options) => config.rollback(1, options));
      await everywhere(
        ({ config }) => config.get('greeting') === 'Good morning' && config.status.version === 8,
      );
    },
  ],
  [
    'The network is cut: the lonely service goes on with what it knows, and cannot publish; the others can',
    async () => {
      await everywhere(({ naming }) => naming.lookup('greeter').length === 3);
      for (const other of ['a', 'b']) network.sever('c', other);
      const refused = await service('c')
        .config.publish({ limit: 1 })
        .then(() => 'published', errorCode);
      must(refused !== 'published', 'it published alone');
      must(service('c').config.get('greeting') === 'Good morning', 'it forgot');
      must(service('c').naming.lookup('greeter').length === 3, 'it lost the others');
      await release('a', 9, (config, options) => config.publish({ greeting: 'Good evening' }, options));
      await until(() => service('b').config.get('greeting') === 'Good evening');
    },
  ],
  [
    'Weak mode goes on there: what everybody may change at any time needs no majority',
    async () => {
      await service('c').notices.publish({ notice: 'We are cut off' });
      await until(() => service('c').notices.get('notice') !== '');
      must(service('a').notices.get('notice') === '', 'it crossed the cut');
    },
  ],
  [
    'The network heals, and everybody knows the same again',
    async () => {
      for (const other of ['a', 'b']) network.restore('c', other);
      await everywhere(({ config }) => config.get('greeting') === 'Good evening');
      await everywhere(({ notices }) => notices.get('notice') === 'We are cut off');
      await everywhere(
        ({ naming }) => naming.lookup('greeter').filter(({ confirmed }) => confirmed).length === 3,
      );
    },
  ],
  [
    'A service is killed, and soon nobody calls it any more',
    async () => {
      await service('b').close({ graceful: false });
      services.delete('b');
      await everywhere(({ naming }) =>
        naming.lookup('greeter').every(({ id, confirmed }) => id !== 'b' || !confirmed),
      );
    },
  ],
  [
    'It starts again while the others are away, from its last copy, and says how stale that is',
    async () => {
      for (const other of ['a', 'c']) network.sever('b', other);
      await start('b');
      const { config } = service('b');
      must(config.get('greeting') === 'Good evening', 'it forgot');
      must(config.status.source === 'copy' && config.status.staleMs > 0, JSON.stringify(config.status));
      for (const other of ['a', 'c']) network.restore('b', other);
      await until(() => config.status.source === 'live');
      await everywhere(({ naming }) => naming.lookup('greeter').some(({ id }) => id === 'b'));
    },
  ],
];

/** Runs a step above a dashboard that is drawn anew ten times a second. */
async function watched(promise: string, step: () => Promise<void>): Promise<void> {
  const done = step()
    .then(() => sleep(systemRuntime, READING_MS))
    .then(() => true);
  for (;;) {
    // Lines do not wrap, so that the cursor finds its way back.
    process.stdout.write(`\x1b[?7l  ...   ${promise}\n${dashboard(MEMBERS, services)}\x1b[?7h`);
    const isDone = await Promise.race([done, sleep(systemRuntime, 100)]);
    process.stdout.write(`\x1b[${String(MEMBERS.length + 2)}F\x1b[J`);
    if (isDone === true) return;
  }
}

let broken = 0;
for (const [promise, step] of story) {
  try {
    await (isLive ? watched(promise, step) : step());
    console.log(`  ok    ${promise}\n${dashboard(MEMBERS, services)}`);
  } catch (error) {
    broken++;
    console.log(`  FAIL  ${promise}: ${String(error)}`);
    break;
  }
}
await Promise.all([...services.values()].map((one) => one.close()));
await rm(directory, { recursive: true });
console.log(broken === 0 ? 'Every step was as promised.' : 'A promise was broken.');
process.exitCode = broken === 0 ? 0 : 1;
