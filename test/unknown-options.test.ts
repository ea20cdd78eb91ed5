// @tier slow
// A call refuses an option that it does not have, before it has any effect.
import { DatabaseSync } from 'node:sqlite';
import { listInDoubt } from '@quorate/atomic-commit/in-doubt';
import { memoryBroker } from '@quorate/brokers';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createMemoryLog } from '@quorate/durable-log';
import { balance, createRing, plan } from '@quorate/hash-ring';
import { createRelay, inboxSchema } from '@quorate/outbox';
import { raftCodec } from '@quorate/raft-core';
import { deadline, linkSignals, RetryAfterError, systemRuntime } from '@quorate/runtime';
import { Simulation } from '@quorate/simulator';
import { migrate } from '@quorate/sql';
import { pgliteDatabase } from '@quorate/sql/pglite';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { defineSaga, defineTask, memoryStore } from '@quorate/tcc-saga';
import { createMemoryNetwork } from '@quorate/transport';
import { PGlite } from '@electric-sql/pglite';
import { quorate } from 'quorate';
import { describe, expect, it, onTestFinished, vi } from 'vitest';

const database = () => sqliteDatabase(new DatabaseSync(':memory:'));
const publish = { mail: () => undefined };
const tablesOf = async (db) => (await db.query('select name from sqlite_master')).rows;

/** The error for the unknown option `name`, which suggests `meant`. */
const refusal = (name: string, meant: string) => ({
  code: 'INVALID_OPTION',
  message: expect.stringMatching(
    `^INVALID_OPTION: [\\w.]+\\.${name} must be left out: there is no such option; did you mean ${meant}\\?`,
  ),
});

it.each<[string, string, string, (options: object) => unknown]>([
  ['createLocks', 'leasMs', 'leaseMs', (options) => createLocks(memoryBackend(), options).close()],
  [
    'renew',
    'everyMS',
    'everyMs',
    (options) => createLocks(memoryBackend(), { renew: { everyMs: 50, ...options } }).close(),
  ],
  ['createMemoryLog', 'medum', 'medium', createMemoryLog],
  ['createMemoryNetwork', 'runtme', 'runtime', createMemoryNetwork],
  ['createRing', 'sed', 'seed', (options) => createRing(['a'], options)],
  ['memoryBroker', 'runtme', 'runtime', memoryBroker],
  ['memoryStore', 'runtme', 'runtime', memoryStore],
  ['Placement.pick', 'exlude', 'exclude', (options) => createRing(['a']).pick('key', 1, options)],
  ['backoff', 'minMS', 'minMs', (backoff) => createRelay({ db: database(), publish, backoff }).close()],
  ['network', 'minDelayMS', 'minDelayMs', (network) => new Simulation({ seed: 1, network })],
  ['raftCodec', 'grop', 'group', (options) => raftCodec({ group: 'a', ...options })],
  ['RetryAfterError', 'usesAttempts', 'usesAttempt', (options) => new RetryAfterError(1, options)],
])('%s refuses %s, unless it is undefined', async (_, name, meant, make) => {
  await make({ [name]: undefined });
  await expect(Promise.try(make, { [name]: 1 })).rejects.toMatchObject(refusal(name, meant));
});

// These calls are not wrapped, so one that throws instead of rejecting fails its test.
describe('a refused call has no effect', () => {
  it('of quorate() or migrate', async () => {
    const db = database();
    await expect(quorate({ db, shema: 'shop' } as never)).rejects.toMatchObject(refusal('shema', 'schema'));
    await expect(quorate({ db, coordinator: { polMs: 5 } } as never)).rejects.toMatchObject(
      refusal('polMs', 'pollMs'),
    );
    await expect(migrate(db, { ...inboxSchema, shema: 'shop' } as never)).rejects.toMatchObject(
      refusal('shema', 'schema'),
    );
    expect(await tablesOf(db)).toEqual([]);
  });

  it('of a transaction or a statement', async () => {
    const db = database();
    const create = 'create table t (n int)';
    await expect(
      db.transaction((tx) => tx.query(create), { readonly: true } as object),
    ).rejects.toMatchObject(refusal('readonly', 'readOnly'));
    await expect(db.query(create, [], { timeout: 5 } as object)).rejects.toMatchObject(
      refusal('timeout', 'timeoutMs'),
    );
    expect(await tablesOf(db)).toEqual([]);
  });

  it('of a lock, also where the caller holds it already', async () => {
    await using locks = createLocks(memoryBackend());
    const [options, work] = [{ waitMS: 5 } as object, vi.fn()];
    const refuseAll = async () => {
      for (const call of [
        () => locks.acquire('a', options),
        () => locks.tryAcquire('a', options),
        () => locks.using('a', options, work),
        () => locks.using(['a', 'b'], options, work),
        () => locks.acquireAll(['a', 'b'], options),
        () => locks.rw('a').read(options),
        () => locks.semaphore('a', 2).acquire(options),
        () => locks.election('a').campaign(options),
        () => locks.reentrant().acquire('a', options),
        () => locks.reentrant().using('a', options, work),
      ])
        await expect(call()).rejects.toMatchObject(refusal('waitMS', 'waitMs'));
    };
    await refuseAll();
    await expect(locks.acquire('a', { permits: 2 } as object)).rejects.toThrow('permits must be left out');
    expect((await locks.inspect('a')).holders).toEqual([]);
    await locks.reentrant().using('a', (_, lease) => locks.lend(lease, refuseAll));
    expect(work).not.toHaveBeenCalled();
  });

  it('of begin or publish', async () => {
    const mail = defineTask('mail', vi.fn());
    await using q = await quorate({ db: database(), tasks: [mail], start: false });
    await q.db.transaction(async (tx) => {
      await expect(q.task(mail).begin({ input: 1, trx: tx } as never)).rejects.toMatchObject(
        refusal('trx', 'tx'),
      );
      await expect(q.outbox.publish(tx, { topic: 'a', payload: 1, kye: 'a' } as never)).rejects.toMatchObject(
        { code: 'INVALID_OPTION', message: expect.stringContaining('did you mean key?') },
      );
    });
    expect(await q.task(mail).list()).toEqual([]);
    expect((await q.db.query('select * from outbox_message')).rows).toEqual([]);
  });

  it('of close, stop or drain', async () => {
    const handle = vi.fn();
    await using q = await quorate({ db: database(), events: { mail: handle }, start: false });
    await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'mail', payload: 1 }));
    const options = { drainMS: 0 } as object;
    for (const part of [q, q.locks, q.relay, q.coordinator])
      await expect(part?.close(options)).rejects.toMatchObject(refusal('drainMS', 'drainMs'));
    await expect(q.stop(options)).rejects.toMatchObject(refusal('drainMS', 'drainMs'));
    await expect(q.drain(options)).rejects.toMatchObject(refusal('drainMS', 'drainMs'));
    expect(handle).not.toHaveBeenCalled();
    await q.locks.using('a', () => q.drain());
    expect(handle).toHaveBeenCalledOnce();
  });
});

describe('an object that Quorate has handed out', () => {
  it('may stand for its signal', async () => {
    const passed: string[] = [];
    async function passBack(what: string, options) {
      await q.db.query('select 1', [], options);
      await q.db.transaction(() => Promise.resolve(), options);
      await q.locks.using('b', options, () => undefined);
      await q.locks.using(['b', 'c'], options, () => undefined);
      await (await q.locks.tryAcquire('b', options))?.release();
      await q.locks.inspect('b', options);
      passed.push(what);
    }
    const task = defineTask('mail', (_, context) => passBack('task', context));
    const saga = defineSaga('order', (s) => s.step('pay', { run: (context) => passBack('step', context) }));
    const errors: unknown[] = [];
    const onError = (error) => void errors.push(error);
    await using q = await quorate({ db: database(), tasks: [task], sagas: [saga], start: false, onError });
    await q.task(task).begin({ input: undefined });
    await q.drain();
    await q.coordinator.begin(saga, { input: undefined });
    await q.drain();
    await q.locks.using('a', (_, lease) => passBack('lease', lease));
    await q.locks.using(['a'], (_, leases) => passBack('leases', leases));
    await q.locks.reentrant().using('a', (_, lease) => passBack('share', lease));
    using limit = deadline(systemRuntime, 600_000);
    await passBack('deadline', limit);
    using linked = linkSignals();
    await passBack('link', linked);
    expect(errors).toEqual([]);
    expect(passed).toEqual(['task', 'step', 'lease', 'leases', 'share', 'deadline', 'link']);

    linked.abort(new Error('enough'));
    await expect(q.db.query('select 1', [], linked)).rejects.toThrow('enough');
    await expect(q.locks.acquire('a', { signal: limit.signal, waitMS: 1 } as object)).rejects.toMatchObject(
      refusal('waitMS', 'waitMs'),
    );
  });

  it('may be a database where options can stand too', async () => {
    const server = new PGlite();
    onTestFinished(() => server.close());
    expect(await listInDoubt(pgliteDatabase(server))).toEqual([]);
  });
});

it('takes valid options where one function calls another', async () => {
  const ring = createRing(['a', 'b']);
  expect(() => balance(ring, { replicas: 2 })).not.toThrow();
  expect(() => plan(ring, ring, { replicas: 2, unavailable: ['a'] })).not.toThrow();
  const options = { retry: { retries: 1, minMs: 1 } };
  expect(await database().transaction(() => Promise.resolve(1), options)).toBe(1);
});

it('warns of an option that exists, but that the call cannot use', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  await using locks = createLocks(memoryBackend());
  await locks.tryAcquire('a', { waitMs: 100 } as object);
  expect(warn.mock.calls).toMatchObject([
    [{ code: 'OPTION_IGNORED', message: expect.stringContaining('tryAcquire never waits') }],
  ]);
});
