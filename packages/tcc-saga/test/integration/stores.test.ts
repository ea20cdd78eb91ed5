// @tier slow
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlDatabase } from '@quorate/sql';
import { barrier, type Coordinator, createCoordinator, saga } from '@quorate/tcc-saga';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { memory, type OpenStore, stores } from './open-stores.js';
import { uniqueId } from './support.js';

/** No lease is renewed, and no statement given up, however busy the server is. */
const PATIENT = { leaseMs: 900_000, timeoutMs: 120_000 };

describe.each(Object.entries(stores))('sagas in %s', (name, connect) => {
  let store: OpenStore;
  const open: Coordinator[] = [];
  const retry = { minMs: 1, maxMs: 5 };

  beforeAll(async () => {
    store = await connect();
  });
  afterEach(async () => {
    for (const coordinator of open.splice(0)) await coordinator.close({ drainMs: 0 });
  });
  afterAll(() => store.close());

  function coordinate(
    definition: Parameters<Coordinator['register']>[0],
    runtime: Runtime = systemRuntime,
  ): Coordinator {
    const coordinator = createCoordinator({
      db: store.db,
      definitions: [definition],
      runtime,
      ...PATIENT,
      pollMs: 20,
      onError: () => undefined,
    });
    open.push(coordinator);
    coordinator.start();
    return coordinator;
  }

  it('end completed or compensated, many at a time', async () => {
    const undone: number[] = [];
    const order = saga<number>(uniqueId('order'))
      .step('a', {
        run: ({ input }) => `ü${String(input)}`,
        compensate: ({ input }) => void undone.push(input),
      })
      .step('b', {
        run: ({ input, outputs, attempt }) => {
          if (attempt === 1 && input % 2 === 0) throw new Error('again');
          if (input % 5 === 0) throw new Error('never');
          return outputs.a;
        },
        compensate: 'none',
        retry: { attempts: 2, ...retry },
      });
    const coordinator = coordinate(order);
    const ended = await Promise.all(
      Array.from({ length: 30 }, async (_, input) => {
        const { id } = await coordinator.begin(order, { input });
        return coordinator.wait<typeof order>(id);
      }),
    );
    for (const { status, input, outputs } of ended) {
      expect(status).toBe(input % 5 === 0 ? 'compensated' : 'completed');
      if (status === 'completed') expect(outputs.b).toBe(`ü${String(input)}`);
    }
    expect(undone.sort((a, b) => a - b)).toEqual([0, 5, 10, 15, 20, 25]);
    expect(await coordinator.list({ definition: order.name, statuses: ['compensated'] })).toHaveLength(6);
    expect(await coordinator.list({ definition: order.name, text: 'ü7' })).toHaveLength(1);
    expect(await coordinator.list({ statuses: [] })).toEqual([]);
    // A saga that ended in this millisecond is not older than 0 ms yet.
    let pruned = 0;
    await expect
      .poll(async () => (pruned += await coordinator.prune({ olderThanMs: 0 })))
      .toBeGreaterThanOrEqual(30);
  });

  it('begin once for each business key, wait for signals, and follow orders', async () => {
    const order = saga(uniqueId('order')).waitFor('approval').waitFor('delivery');
    const coordinator = coordinate(order);
    const begin = () => coordinator.begin(order, { input: null, dedupeKey: 'key ' });
    const { id } = await begin();
    expect(await begin()).toEqual({ id, created: false });
    await coordinator.signal(id, 'approval', { by: 'anna' });
    await coordinator.cancel(id, { by: 'bob' });
    expect(await coordinator.wait(id)).toMatchObject({ status: 'compensated', reason: 'cancelled' });
    const found = await coordinator.status(id);
    expect(found?.messages).toMatchObject([{ signal: { name: 'approval' } }, { by: 'bob' }]);
    await expect(coordinator.cancel(id)).rejects.toMatchObject({ code: 'SAGA_NOT_FOUND' });
    for (const late of [() => coordinator.cancel(id), () => coordinator.signal(id, 'delivery')])
      await expect(late()).rejects.toThrow(/^SAGA_NOT_FOUND: .* has ended as compensated/);
    await expect(coordinator.signal('other', 'delivery')).rejects.toThrow('no saga has the id "other"');
  });

  it('are taken over when their coordinator falls silent, and its writes are refused', async () => {
    let calls = 0;
    let wake!: () => void;
    const stalled = new Promise<void>((resolve) => (wake = resolve));
    const order = saga(uniqueId('order')).step('a', {
      run: async () => {
        const call = ++calls;
        if (call === 1) await stalled;
        return call;
      },
      compensate: 'none',
    });
    const first = coordinate(order, createVirtualRuntime());
    const { id } = await first.begin(order, { input: null });
    await expect.poll(() => calls).toBe(1);
    // Its clock stands still: a process that is stopped for a while renews nothing, and does not notice.
    const db = store.db;
    if ('query' in db) {
      const [column, now] = db.dialect === 'postgres' ? ['next_run_at', 'now()'] : ['next_run_ms', '0'];
      const mark = db.dialect === 'postgres' ? '$1' : '?';
      await db.query(`update saga_instance set ${column} = ${now} where id = ${mark}`, [id]);
    } else memory.aheadMs += 2 * PATIENT.leaseMs;
    const second = coordinate(order);
    expect((await second.wait<typeof order>(id)).outputs).toEqual({ a: 2 });
    wake();
    await first.close();
    expect((await second.status(id))?.steps['a']?.output).toBe(2);
  });

  // A store in memory has no transactions.
  if (name === 'memory') return;

  if (name === 'mysql')
    it('find a business key that was taken after the snapshot of their transaction', async () => {
      const order = saga(uniqueId('order')).waitFor('approval');
      const coordinator = createCoordinator({ db: store.db, definitions: [order] });
      await (store.db as SqlDatabase).transaction(async (tx) => {
        await tx.query('select count(*) from saga_instance');
        const { id } = await coordinator.begin(order, { input: null, dedupeKey: 'key' });
        expect(await coordinator.begin(order, { input: null, dedupeKey: 'key', tx })).toEqual({
          id,
          created: false,
        });
      });
    });

  it('share the commits of their hooks on request, and a hook that throws fails alone', async () => {
    const db = store.db as SqlDatabase;
    await db.query('create table hooked (n integer)');
    const transactions = new Set<unknown>();
    let broken = false;
    // Three steps return in one turn of the event loop, so that their sagas end at the same time.
    const waiting: (() => void)[] = [];
    const meet = () =>
      new Promise<void>((resolve) => {
        if (waiting.push(resolve) === 3) for (const release of waiting.splice(0)) release();
      });
    const order = saga<number>(uniqueId('order'))
      .step('a', { run: meet, compensate: 'none', timeoutMs: 600_000 })
      .onCompleted(async (tx, { input }) => {
        transactions.add(tx);
        await tx.query(`insert into hooked values (${String(input)})`);
        if (broken && input === 5) throw new Error('not this one');
      });
    const coordinator = createCoordinator({
      db,
      definitions: [order],
      hooksPerCommit: 8,
      ...PATIENT,
      pollMs: 20,
      onError: () => undefined,
    });
    open.push(coordinator);
    coordinator.start();
    const end = async (input: number) => coordinator.wait((await coordinator.begin(order, { input })).id);
    const written = async () => (await db.query('select n from hooked order by n')).rows.map(({ n }) => n);
    await Promise.all([1, 2, 3].map(end));
    expect(transactions.size).toBe(1);
    broken = true;
    const [four, five, six] = [4, 5, 6].map(end);
    await Promise.all([four, six]);
    expect(await written()).toEqual([1, 2, 3, 4, 6]);
    broken = false;
    await five;
    expect(await written()).toEqual([1, 2, 3, 4, 5, 6]);
  });

  it('are guarded by the barrier, and begin in a transaction', async () => {
    const db = store.db as SqlDatabase;
    const call = { gid: uniqueId('gid'), branch: 'a' } as const;
    const run = (op: 'run' | 'compensate') =>
      db.transaction((tx) => barrier(tx, { ...call, op }, () => ({ did: op })));
    expect(await run('run')).toEqual({ outcome: 'executed', result: { did: 'run' } });
    expect(await run('run')).toEqual({ outcome: 'duplicate', result: { did: 'run' } });
    expect((await run('compensate')).outcome).toBe('executed');
    const order = saga(uniqueId('order')).step('a', { run: () => 1, compensate: 'none' });
    const coordinator = coordinate(order);
    const { id } = await db.transaction((tx) => coordinator.begin(order, { input: null, tx }));
    expect((await coordinator.wait(id)).status).toBe('completed');
  });
});
