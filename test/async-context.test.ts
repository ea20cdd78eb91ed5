// Background work inherits nothing. Each row makes, starts and wakes a part inside a request, and calls `see` from every kind of
// user's code that the part runs. A new part that calls the user's code gets a row.
import { AsyncLocalStorage } from 'node:async_hooks';
import { memoryBroker } from '@quorate/brokers';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createMemoryLog } from '@quorate/durable-log';
import { createRelay } from '@quorate/outbox';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { errorReporter, systemRuntime } from '@quorate/runtime';
import { startLoop } from '@quorate/runtime/internal';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { defineSaga, defineTcc, saga } from '@quorate/tcc-saga';
import { createMemoryNetwork, createTransport, toJson } from '@quorate/transport';
import Database from 'better-sqlite3';
import { quorate, type QuorateOptions } from 'quorate';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';

const tenant = new AsyncLocalStorage<string | undefined>();
afterAll(() => tenant.disable());

/** Returns a callback that notes its context under this name. It must be called at least once. */
type See = (name: string) => () => void;

function closed<Part extends AsyncDisposable>(part: Part) {
  onTestFinished(async () => part[Symbol.asyncDispose]());
  return part;
}

const service = async (options: Partial<QuorateOptions> = {}) =>
  closed(
    await quorate({
      db: new Database(':memory:'),
      lockBackend: memoryBackend(),
      onError: () => undefined,
      ...options,
    }),
  );

/** An event and each kind of saga: all that has headers. */
async function eventsAndSagas(see: See, options: Partial<QuorateOptions>) {
  const [step, nextRun, inTransaction, afterSignal] = [
    see('child'),
    see('next run'),
    see('transaction'),
    see('after a signal'),
  ];
  const child = defineSaga('child', async (s, isFirst: boolean) => {
    await s.step('a', { run: isFirst ? step : nextRun });
    return isFirst ? s.continueAs(false) : undefined;
  });
  const parent = defineSaga(
    'parent',
    async (s) => {
      await s.transaction('a', { run: inTransaction });
      await s.waitFor('paid');
      await s.step('b', { run: afterSignal });
      await s.child('c', child, { input: true });
    },
    { onCompleted: see('hook') },
  );
  const declared = saga('declared')
    .step('a', { run: see('declared step'), compensate: see('compensation') })
    .step('b', {
      run: () => Promise.reject(new Error('declined')),
      compensate: 'none',
      retry: { attempts: 1 },
    });
  const tcc = defineTcc({
    name: 'tcc',
    deadlineMs: 60_000,
    branches: { a: { try: see('try'), confirm: see('confirm'), cancel: () => undefined } },
  });
  const events = { plain: see('handler'), limited: { handle: see('limited handler'), concurrency: 1 } };
  const q = await service({ ...options, events, sagas: [child, parent, declared, tcc] });
  await q.db.transaction((tx) =>
    q.outbox.publish(
      tx,
      Object.keys(events).map((topic) => ({ topic, payload: 1 })),
    ),
  );
  for (const definition of [parent, declared, tcc])
    await q.coordinator.begin(definition, { id: definition.name, input: undefined });
  await q.coordinator.signal('parent', 'paid');
  if (options.start === false) await q.drain();
}

async function jobsAndFunctions(see: See, start: boolean) {
  const body = see('function of a saga');
  const plain = defineSaga('plain', () => Promise.resolve().then(body));
  const q = await service({
    start,
    sagas: [plain],
    jobs: { report: { cron: '0 0 1 1 *', run: see('job') } },
  });
  await q.coordinator.begin(plain, { input: undefined });
  await q.jobs.runNow('report');
  if (!start) await q.drain();
}

const PARTS: Record<string, (see: See) => unknown> = {
  'events and sagas': (see) => eventsAndSagas(see, {}),
  'events and sagas in a drain': (see) => eventsAndSagas(see, { start: false }),
  'jobs and functions': (see) => jobsAndFunctions(see, true),
  'jobs and functions in a drain': (see) => jobsAndFunctions(see, false),
  async 'a publisher of batches and a subscription'(see) {
    const [q, broker, publisher] = [await service(), closed(memoryBroker()), see('publisher')];
    await broker.subscribe(['a'], 'g', see('subscriber'));
    await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'a', payload: 1 }));
    const publish: typeof broker.publish = (messages, signal) => {
      publisher();
      return broker.publish(messages, signal);
    };
    await closed(createRelay({ db: q.db, publish })).drain();
  },
  async 'a subscribed topic'(see) {
    const q = await service({
      service: 's',
      broker: closed(memoryBroker()),
      publishes: ['a'],
      subscribes: { a: see('subscriber') },
    });
    await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'a', payload: 1 }));
  },
  'the loop of any part, and onError'(see) {
    const turn = see('turn');
    const report = errorReporter(systemRuntime, { onError: see('onError') });
    const loop = startLoop({
      runtime: systemRuntime,
      what: 'a loop',
      turnTimeoutMs: 60_000,
      report,
      turn: () => Promise.resolve(Infinity).finally(turn),
    });
    onTestFinished(() => loop.stop(0));
    report('a failure', 'a call failed');
  },
  async 'the loss of a lock'(see) {
    const locks = closed(
      createLocks(memoryBackend(), { renew: false, leaseMs: 300, onError: () => undefined }),
    );
    (await locks.acquire('a')).signal.addEventListener('abort', see('abort'));
  },
  async 'a transport'(see) {
    const network = createMemoryNetwork();
    const [a, b] = [closed(createTransport(network.link('a'))), closed(createTransport(network.link('b')))];
    const responder = see('responder');
    b.onPeer(see('peer'));
    b.subscribe('news', see('subscriber'));
    b.respond('ask', ({ body }) => Promise.resolve(body).finally(responder));
    await Promise.all([a.start(), b.start()]);
    a.send('b', 'news', toJson(1));
    await a.request('b', 'ask', toJson(1), { timeoutMs: 30_000 });
  },
  async 'a state machine'(see) {
    const applied = see('apply');
    class Machine extends KvMachine {
      override apply(...entries: Parameters<KvMachine['apply']>) {
        applied();
        return super.apply(...entries);
      }
    }
    const transport = closed(createTransport(createMemoryNetwork().link('a')));
    const node = await startNode({
      core: (recovered, seed) =>
        createRaft({ id: 'a', membership: { voters: ['a'], learners: [] }, recovered, seed }),
      codec: raftCodec({ group: 'kv' }),
      transport,
      storage: createMemoryLog(),
      stateMachine: new Machine(),
    });
    await transport.start();
    await createKvClient(closed(node)).put('a', 'b');
  },
};

/** Runs a row in a request of the tenant acme, and expects each of its callbacks to see only `expected`. */
async function check(row: (see: See) => unknown, expected: string | undefined) {
  const seen = new Map<string, Set<unknown>>();
  const see: See = (name) => {
    seen.set(name, new Set());
    return () => void seen.get(name)?.add(tenant.getStore());
  };
  await tenant.run('acme', () => row(see));
  await expect.poll(() => [...seen].filter(([, { size }]) => size === 0), { timeout: 20_000 }).toEqual([]);
  expect(seen).toEqual(new Map(Array.from(seen.keys(), (name) => [name, new Set([expected])])));
}

it.each(Object.entries(PARTS))('no context is inherited by %s', (_, row) => check(row, undefined));

it('a context travels to every handler, step and hook in the stored headers', async () => {
  const context: Partial<QuorateOptions> = {
    headers: () => ({ tenant: `stored ${String(tenant.getStore())}` }),
    restoreContext: (headers, work) => tenant.run(headers['tenant'], work),
  };
  await check((see) => eventsAndSagas(see, context), 'stored acme');
});

it('further databases and locks need no further storage of context, and stay apart', async () => {
  const run = vi.spyOn(AsyncLocalStorage.prototype, 'run');
  onTestFinished(() => run.mockRestore());
  const enter = (work: () => Promise<unknown>): Promise<unknown> => {
    const [db, locks] = [sqliteDatabase(new Database(':memory:')), closed(createLocks(memoryBackend()))];
    return locks.reentrant().using('stock', async () => {
      expect(await locks.tryAcquire('stock')).toBeUndefined();
      await db.transaction(work);
    });
  };
  await enter(() => Promise.resolve());
  const storages = new Set(run.mock.contexts).size;
  await enter(() => enter(() => Promise.resolve()));
  expect(new Set(run.mock.contexts).size).toBe(storages);
});

it('the headers of a begin come before the common ones, and must be a little text', async () => {
  const order = defineSaga('order', (s) => s.waitFor('paid'));
  const { coordinator } = await service({ sagas: [order], headers: () => ({ a: 'common', b: 'common' }) });
  const begin = (headers: unknown) =>
    coordinator.begin(order, { input: undefined, headers: headers as never });
  expect((await coordinator.status((await begin({ b: 'own' })).id))?.headers).toEqual({
    a: 'common',
    b: 'own',
  });
  for (const wrong of [{ a: 1 }, new Headers({ a: 'b' }), 'a', { a: 'x'.repeat(20_000) }])
    await expect(begin(wrong)).rejects.toThrow(/INVALID_OPTION.*headers/);
});

it('gives a bound handler the context in which it was bound', async () => {
  const seen: unknown[] = [];
  const handler = tenant.run('acme', () => AsyncLocalStorage.bind(() => void seen.push(tenant.getStore())));
  const q = await service({ start: false, events: { bound: handler } });
  await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'bound', payload: 1 }));
  await tenant.run('another', () => q.drain());
  expect(seen).toEqual(['acme']);
});
