import { strict as assert } from 'node:assert';
import type { Backend, WatchEvent } from '@quorate/config-and-naming';
import { optionNames, type Runtime } from '@quorate/runtime';

/** The two functions that the kit needs of a test runner; those of `node:test`, Vitest, Jest and Mocha fit. */
export interface ConformanceRunner {
  describe(name: string, define: () => void): void;
  it(name: string, run: () => Promise<void>): void;
}

/** Puts a backup in place of everything that the store has. */
export type Restore = () => Promise<unknown>;

/** A backend to check, with nothing in it. */
export interface ConformanceWorld {
  readonly backend: Backend;
  /** A virtual one is driven by the kit. */
  readonly runtime?: Runtime;
  /** Discards history, for a store that does so only when it is told to. */
  readonly compact?: () => Promise<unknown>;
  /** Takes a backup of the whole store, for `restorable`. */
  readonly backUp?: () => Promise<Restore>;
  close(): Promise<void>;
}

/** Options of {@link backendConformance}. */
export interface ConformanceOptions {
  /** The name under which the checks are shown. */
  readonly name: string;
  /** Makes a fresh world for one check. */
  readonly setup: () => Promise<ConformanceWorld>;
  readonly runner: ConformanceRunner;
  /**
   * More publishes than the backend remembers for watchers that resume.
   * @defaultValue 1_100
   */
  readonly beyondHistory?: number;
  /**
   * Adds the checks of a store that is emptied, set back or swapped for another. The world needs `backUp`, and the backend must
   * give each revision its `history`.
   * @defaultValue false
   */
  readonly restorable?: boolean;
}

/** Short, so that a check which waits for the end of an entry does not take long. */
const TTL_MS = 200;

const checks: Readonly<Record<string, (backend: Backend) => Promise<void>>> = {
  async 'reads what was published, below a prefix'(backend) {
    const revision = await put(backend, { 'a/1': 'one', 'a/2': 'zwei – 二', b: 'three' });
    assert.deepEqual(sorted(await backend.get('a/')), {
      revision,
      entries: [
        { key: 'a/1', value: 'one', revision },
        { key: 'a/2', value: 'zwei – 二', revision },
      ],
    });
    assert.deepEqual((await backend.get('c')).entries, []);
  },
  async 'lets one of two publishers with the same revision win, and tells the other'(backend) {
    const revision = await put(backend, { key: 'first' });
    const results = await Promise.all(
      ['one', 'two'].map((value) => backend.publish([{ key: 'key', value, ifRevision: revision }])),
    );
    assert.deepEqual(results.map(({ state }) => state).sort(), ['conflict', 'published']);
    const winner = results[0]?.state === 'published' ? 'one' : 'two';
    const [entry] = (await backend.get('key')).entries;
    assert.equal(entry?.value, winner);
    const loser = results.find(({ state }) => state === 'conflict');
    assert.deepEqual(loser, { state: 'conflict', key: 'key', revision: entry.revision });
  },
  async 'writes nothing if one of several conditions fails'(backend) {
    await put(backend, { there: 'yes' });
    const result = await backend.publish([
      { key: 'other', value: 'x' },
      { key: 'there', value: 'x', ifRevision: 0 },
    ]);
    assert.equal(result.state, 'conflict');
    assert.deepEqual((await backend.get('other')).entries, []);
  },
  async 'shows a watcher each publish once, whole and in order'(backend) {
    const { revision } = await backend.get('');
    const watch = watcher(backend, 'w/', revision);
    for (let count = 1; count <= 20; count++)
      await put(backend, { 'w/1': String(count), 'w/2': String(count), elsewhere: String(count) });
    await backend.publish([{ key: 'w/1', value: null }]);
    let last = revision;
    for (let count = 1; count <= 20; count++) {
      const event = await watch.next();
      assert.ok(event.type === 'change' && event.revision > last, `event ${String(count)}: ${event.type}`);
      assert.deepEqual(
        event.entries.map(({ value }) => value),
        [String(count), String(count)],
      );
      last = event.revision;
    }
    const deleted = await watch.next();
    assert.deepEqual(deleted.type === 'change' && deleted.removed, [{ key: 'w/1', expired: false }]);
    await watch.close();
  },
  async 'resumes a watch after the revision that was seen last'(backend) {
    const seen = await put(backend, { key: 'seen' });
    await put(backend, { key: 'missed' });
    const watch = watcher(backend, 'key', seen);
    const event = await watch.next();
    assert.ok(event.type === 'change');
    assert.equal(event.entries[0]?.value, 'missed');
    await watch.close();
  },
  async 'resumes a watch with the history of a read or of an event'(backend) {
    await put(backend, { key: 'first' });
    let seen: Pick<WatchEvent, 'revision' | 'history'> = await backend.get('key');
    for (const value of ['second', 'third']) await put(backend, { key: value });
    for (const value of ['second', 'third']) {
      const watch = watcher(backend, 'key', seen.revision, seen.history);
      const event = await watch.next();
      assert.deepEqual(event.type === 'change' && event.entries[0]?.value, value);
      seen = event;
      await watch.close();
    }
  },
  async 'begins with the whole state for a revision that it never had'(backend) {
    const revision = await put(backend, { key: 'value' });
    for (const after of [-1, revision + 1_000]) {
      const watch = watcher(backend, 'key', after);
      const event = await watch.next();
      assert.ok(event.type === 'resync', event.type);
      assert.deepEqual(sorted(event), {
        revision,
        entries: [{ key: 'key', value: 'value', revision }],
      });
      await watch.close();
    }
  },
  async 'removes what nobody renews, and says that it expired'(backend) {
    const { revision } = await backend.publish([{ key: 'lease', value: 'x', ttlMs: TTL_MS }]);
    const watch = watcher(backend, 'lease', revision);
    const event = await watch.next();
    assert.deepEqual(event.type === 'change' && event.removed, [{ key: 'lease', expired: true }]);
    assert.deepEqual(await backend.renew(['lease'], TTL_MS), []);
    assert.deepEqual((await backend.get('lease')).entries, []);
    await watch.close();
  },
  async 'keeps what is renewed, without an event'(backend) {
    let revision = 0;
    let renewed: readonly string[] = [];
    // On a busy machine the entry can expire before it is renewed. The next one lives longer.
    for (let ttlMs = 2 * TTL_MS; renewed.length === 0 && ttlMs < 30_000; ttlMs *= 4) {
      ({ revision } = await backend.publish(['kept', 'lost'].map((key) => ({ key, value: 'x', ttlMs }))));
      renewed = await backend.renew(['kept', 'unknown'], 3_600_000);
    }
    assert.deepEqual(renewed, ['kept']);
    const watch = watcher(backend, '', revision);
    const event = await watch.next();
    assert.deepEqual(event.type === 'change' && event.removed, [{ key: 'lost', expired: true }]);
    assert.equal((await backend.get('kept')).entries.length, 1);
    await watch.close();
  },
  async 'refuses what it cannot hold, and writes nothing'(backend) {
    const good = { key: 'good', value: 'x' };
    const bad = [
      { key: '', value: 'x' },
      { key: 'k'.repeat(256), value: 'x' },
      { key: 'line\nbreak', value: 'x' },
      { key: 'large', value: 'x'.repeat(262_145) },
      { key: 'half a character', value: '\ud800' },
      { key: 'nul', value: '\0' },
      { key: 'ttl', value: 'x', ttlMs: 0 },
      { key: 'ttl', value: 'x', ttlMs: 1_000 * 365 * 86_400_000 },
      { key: 'revision', value: 'x', ifRevision: -1 },
      good,
    ];
    for (const write of bad)
      await assert.rejects(async () => backend.publish([good, write]), { code: 'INVALID_OPTION' });
    assert.deepEqual((await backend.get('')).entries, []);
  },
  async 'ends a watch when its signal aborts'(backend) {
    const stop = new AbortController();
    const events = backend.watch('', -1, { signal: stop.signal })[Symbol.asyncIterator]();
    assert.equal((await events.next()).done, false);
    stop.abort();
    while ((await events.next()).done !== true);
  },
};

type Check = (backend: Backend, world: ConformanceWorld) => Promise<void>;

/** Each prepares a change of history, and returns the function that makes it. The store is empty at first. */
const HISTORY_FAULTS: Readonly<
  Record<string, (backend: Backend, backUp: () => Promise<Restore>) => Promise<Restore>>
> = {
  emptied: (_, backUp) => backUp(),
  async 'set back'(backend, backUp) {
    await put(backend, { 'w/kept': 'old' });
    return backUp();
  },
  async 'set back and written again'(backend, backUp) {
    await put(backend, { 'w/kept': 'old' });
    const earlier = await backUp();
    await putMany(backend, 'w/again');
    const later = await backUp();
    await earlier();
    return later;
  },
  async "swapped for a stranger's"(backend, backUp) {
    const empty = await backUp();
    await putMany(backend, 'w/stranger');
    const stranger = await backUp();
    await empty();
    return stranger;
  },
};

/** A watcher must end up with exactly what the store has, whether it was watching at the change of history or resumes. */
function historyChecks(): Record<string, Check> {
  const cases = Object.entries(HISTORY_FAULTS).flatMap(([fault, prepare]) =>
    ['runs', 'is down'].map((moment): [string, Check] => [
      `resyncs a watcher whose store is ${fault} while it ${moment}`,
      async (backend, world) => {
        assert.ok(world.backUp, 'a restorable backend needs backUp in its world');
        const change = await prepare(backend, world.backUp);
        await put(backend, { 'w/kept': 'new' });
        await put(backend, { 'w/lost': 'x' });
        let watch = watcher(backend, 'w/', -1);
        const seen = await watch.next();
        assert.ok(seen.history !== undefined, 'events have no history');
        if (moment === 'is down') await watch.close();
        await change();
        const resume = () => (watch = watcher(backend, 'w/', seen.revision, seen.history));
        // A running watch may also fail, as it does when its server restarts.
        const event = await (moment === 'runs' ? watch.next().catch(() => resume().next()) : resume().next());
        assert.ok(event.type === 'resync', event.type);
        assert.deepEqual(sorted(event), sorted(await backend.get('w/')));
        await watch.close();
      },
    ]),
  );
  return Object.fromEntries(cases);
}

/** More revisions than the watcher of a history check has seen. */
async function putMany(backend: Backend, prefix: string): Promise<void> {
  for (let count = 0; count < 6; count++) await put(backend, { [prefix + String(count)]: 'x' });
}

/**
 * The checks that every {@link Backend} must pass: one `it` for each, in a `describe`. They check the contract of `Backend`,
 * word for word.
 */
export function backendConformance(options: ConformanceOptions): void {
  optionNames('backendConformance', options, {
    name: true,
    setup: true,
    runner: true,
    beyondHistory: true,
    restorable: true,
  });
  const { name, runner, setup, beyondHistory = 1_100 } = options;
  const all = {
    ...checks,
    ...(options.restorable === true && historyChecks()),
    async 'says so when the history of a watcher is gone'(backend: Backend, world: ConformanceWorld) {
      const seen = await put(backend, { key: 'seen' });
      for (let count = 0; count < beyondHistory; count++) await put(backend, { key: String(count) });
      await world.compact?.();
      const watch = watcher(backend, 'key', seen);
      const event = await watch.next();
      assert.ok(event.type === 'resync', event.type);
      assert.equal(event.entries[0]?.value, String(beyondHistory - 1));
      await watch.close();
    },
  };
  runner.describe(`${name}: conformance of a backend`, () => {
    for (const [title, check] of Object.entries(all))
      runner.it(title, async () => {
        const world = await setup();
        try {
          await drive(world.runtime, check(world.backend, world));
        } finally {
          await world.close();
        }
      });
  });
}

async function put(backend: Backend, values: Readonly<Record<string, string>>): Promise<number> {
  const result = await backend.publish(Object.entries(values).map(([key, value]) => ({ key, value })));
  assert.equal(result.state, 'published');
  return result.revision;
}

function sorted({ revision, entries }: Awaited<ReturnType<Backend['get']>>): unknown {
  return { revision, entries: [...entries].sort((one, other) => (one.key < other.key ? -1 : 1)) };
}

/** A watch whose `next` skips the events that say that nothing happened. */
function watcher(
  backend: Backend,
  prefix: string,
  after: number,
  history?: string,
): { next(): Promise<WatchEvent>; close(): Promise<void> } {
  const stop = new AbortController();
  const events = backend.watch(prefix, after, { signal: stop.signal, history })[Symbol.asyncIterator]();
  return {
    async next() {
      for (;;) {
        const result = await events.next();
        if (result.done === true) throw new Error('the watch ended');
        if (result.value.type !== 'current') return result.value;
      }
    },
    async close() {
      stop.abort();
      await events.return?.();
    },
  };
}

/** Lets virtual time pass while the check runs; real time passes by itself. */
async function drive(runtime: Runtime | undefined, check: Promise<void>): Promise<void> {
  const { runUntil } = (runtime ?? {}) as {
    readonly runUntil?: (done: () => boolean, timeoutMs: number) => Promise<void>;
  };
  if (runUntil !== undefined) {
    let settled = false;
    const settle = (): void => {
      settled = true;
    };
    check.then(settle, settle);
    await runUntil(() => settled, 3_600_000);
  }
  await check;
}
