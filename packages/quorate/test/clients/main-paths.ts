/**
 * The main path of each package that speaks SQL, with values that a client's parsers tend to change. Every path takes the
 * transactions of the client under test, and states its result.
 */
import { barrier, BranchRefused, defineSaga, quorate, type QuorateOptions } from 'quorate';
import {
  createTransactionManager,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from 'quorate/atomic-commit';
import { openConfig } from 'quorate/config-and-naming';
import { configSchema, postgresBackend } from 'quorate/config-and-naming/postgres';
import { createLocks } from 'quorate/distributed-lock';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { namedLockBackend } from 'quorate/distributed-lock/mysql';
import { fenceGuard, sessionLockBackend, transactionLock } from 'quorate/distributed-lock/postgres';
import { createSqlLog, sqlLogSchema } from 'quorate/durable-log/sql';
import { createIdempotency, pruneIdempotencyKeys } from 'quorate/http';
import { createBatchInbox, createRelay, listDead, redrive } from 'quorate/outbox-and-event-sync';
import { postgresBroker, queueSchema } from 'quorate/outbox-and-event-sync/postgres';
import { reconcile, sqlTable } from 'quorate/outbox-and-event-sync/sync';
import { replicationSchema, sqlStore } from 'quorate/replication-adapters/sql';
import { deferred, randomId, systemRuntime } from 'quorate/runtime';
import { type Dialect, migrate, type SqlDatabase, type SqlTransaction } from 'quorate/sql';
import { expect } from 'vitest';

/** A service's clients. */
export interface Stack {
  readonly db: SqlDatabase<Dialect>;
  /** Runs a transaction as the service does. Its handle has the schema of `db`. */
  readonly transaction: <T>(work: (tx: SqlTransaction<Dialect>) => Promise<T>) => Promise<T>;
}

type Path = (stack: Stack) => Promise<void>;

const VALUE = { snake_key: 'ünï 🎉 "q" \\ ? :a $1', camelKey: [1, null, '2026-01-02T03:04:05Z'], n: 2 ** 40 };
const BYTES = Buffer.from([0, 255, 128, 92, 39]);
/** A new name that is not ASCII. */
const unique = (): string => `ü🎉_${randomId(systemRuntime)}`;

function open({ db }: Stack, options: Omit<QuorateOptions, 'db'> = {}): ReturnType<typeof quorate> {
  const locks = db.dialect === 'sqlite' && { lockBackend: memoryBackend() };
  return quorate({ db, start: false, retention: false, onError: () => undefined, ...locks, ...options });
}

/** The paths that run in a transaction of the user. */
export const IN_TRANSACTIONS: Readonly<Record<string, Path>> = {
  async events(stack) {
    const [topic, key] = [`t_${randomId(systemRuntime)}`, unique()];
    const handled: unknown[] = [];
    let refuses = true;
    const handle = (message: { readonly key?: string | undefined; readonly payload: unknown }): void => {
      if (message.payload === 'last' && refuses) throw new Error('no');
      handled.push([message.key, message.payload]);
    };
    await using q = await open(stack, { events: { [topic]: handle }, relay: { maxAttempts: 1 } });
    const publish = (tx: SqlTransaction<Dialect>, payload: unknown): Promise<unknown> =>
      q.outbox.publish(tx, { topic, key, payload });
    const undone = stack.transaction((tx) => publish(tx, 0).then(() => Promise.reject(new Error('undo'))));
    await expect(undone).rejects.toThrow('undo');
    for (const payload of [VALUE, '7', 'last']) await stack.transaction((tx) => publish(tx, payload));
    expect(await q.outbox.status(q.db)).toMatchObject({ pending: 3, dead: 0, scheduled: 0 });
    await q.drain();
    const dead = await listDead(q.db);
    expect(dead).toMatchObject([{ topic, key, payload: 'last' }]);
    refuses = false;
    await redrive(q.db, [dead[0]?.id ?? '']);
    await q.drain();
    expect(handled).toEqual([VALUE, '7', 'last'].map((payload) => [key, payload]));
  },

  async 'limits, pauses and dedupe keys'(stack) {
    const topic = `t_${randomId(systemRuntime)}`;
    const handled: unknown[] = [];
    const handle = ({ payload }: { readonly payload: unknown }): unknown => handled.push(payload);
    await using q = await open(stack, {
      events: { [topic]: { handle, rateLimit: { limit: 2, perMs: 3_600_000 } } },
    });
    await q.topics.pause(topic);
    for (const [payload, dedupeKey] of ['a', 'a', 'b', 'c'].entries())
      await stack.transaction((tx) => q.outbox.publish(tx, { topic, key: 'one', payload, dedupeKey }));
    expect([(await q.drain({})).workLeft, handled]).toEqual([false, []]);
    await q.topics.resume(topic);
    const { workLeft, nextDueAt } = await q.drain({});
    expect([workLeft, handled]).toEqual([false, [1, 2]]);
    expect(Number(nextDueAt) - systemRuntime.now()).toBeGreaterThan(3_000_000);
    await using unlimited = await open(stack, { events: { [topic]: handle } });
    await unlimited.drain();
    expect(handled).toEqual([1, 2, 3]);
  },

  async 'idempotency keys'(stack) {
    await using q = await open(stack);
    const idempotency = createIdempotency({ transaction: (work) => stack.transaction((tx) => work(tx, tx)) });
    const scope = unique();
    const send = async (status: number): Promise<unknown[]> => {
      const request = new Request('http://shop.test', {
        method: 'POST',
        headers: { 'idempotency-key': 'k' },
      });
      const answer = (): Response => new Response(BYTES, { status, headers: { etag: '"ü"' } });
      const response = await idempotency.run(request, { scope }, answer);
      return [response.status, response.headers.get('etag'), Buffer.from(await response.arrayBuffer())];
    };
    const answers = [await send(500), await send(201), await send(202)];
    expect(answers).toEqual([500, 201, 201].map((status) => [status, '"ü"', BYTES]));
    expect(await pruneIdempotencyKeys(q.db)).toBe(0);
  },

  async inbox(stack) {
    await using q = await open(stack);
    const [inbox, batches] = [q.inbox('one'), createBatchInbox({ consumer: 'many' })];
    const [a, b, c] = [unique(), unique(), unique()];
    const once = (): Promise<unknown> => stack.transaction((tx) => inbox.once(tx, a, () => VALUE));
    expect([await once(), await once()]).toEqual([
      { outcome: 'executed', result: VALUE },
      { outcome: 'duplicate', result: VALUE },
    ]);
    const handled: string[] = [];
    for (const ids of [[a, b], [a, b, c], [c]])
      await stack.transaction((tx) => batches.once(tx, ids, (fresh) => handled.push(...fresh)));
    expect(handled).toEqual([a, b, c]);
  },

  async sagas(stack) {
    const undone: unknown[] = [];
    const trip = defineSaga(`trip_${randomId(systemRuntime)}`, async (s, input: unknown) => {
      const booked = await s.step('book', {
        run: () => input,
        compensate: ({ output }) => undone.push(output),
      });
      const answer = await s.waitFor('answer');
      if (answer === 'no') throw new BranchRefused('no');
      return { booked, answer };
    });
    await using q = await open(stack, { sagas: [trip] });
    const outcomes: unknown[] = [];
    for (const answer of [VALUE, 'no']) {
      const dedupeKey = unique();
      const begin = (): Promise<{ id: string; created: boolean }> =>
        stack.transaction((tx) => q.coordinator.begin(trip, { input: VALUE, dedupeKey, tx }));
      const { id, created } = await begin();
      expect([created, await begin()]).toEqual([true, { id, created: false }]);
      await q.drain();
      await stack.transaction((tx) => q.coordinator.signal(id, 'answer', answer, { tx }));
      await q.drain();
      outcomes.push(await q.coordinator.status(id));
    }
    expect(outcomes).toMatchObject([
      { status: 'completed', result: { booked: VALUE, answer: VALUE } },
      { status: 'compensated' },
    ]);
    expect(undone).toEqual([VALUE]);
  },

  async barrier(stack) {
    await (await open(stack)).close();
    const [gid, late] = [unique(), unique()];
    const call = (id: string, op: 'try' | 'cancel'): Promise<unknown> =>
      stack.transaction((tx) => barrier(tx, { gid: id, branch: 'seat', op }, () => VALUE));
    expect(await call(gid, 'try')).toEqual({ outcome: 'executed', result: VALUE });
    expect(await call(gid, 'try')).toEqual({ outcome: 'duplicate', result: VALUE });
    expect(await call(gid, 'cancel')).toMatchObject({ outcome: 'executed' });
    expect(await call(late, 'cancel')).not.toMatchObject({ outcome: 'executed' });
    await expect(call(late, 'try')).rejects.toThrow(/cancel/i);
  },

  async locks(stack) {
    if (stack.db.dialect === 'sqlite') return;
    await using q = await open(stack);
    const key = unique();
    const first = await q.locks.acquire(key);
    expect(await q.locks.tryAcquire(key)).toBeUndefined();
    expect(await first.release()).toBe('released');
    const second = await q.locks.acquire(key);
    expect(second.fence).toBeGreaterThan(first.fence);
    const guard = (fence: number): Promise<unknown> =>
      stack.transaction((tx) => fenceGuard(tx as SqlTransaction, key, fence));
    await guard(second.fence);
    await expect(guard(first.fence)).rejects.toThrow(/fence/i);
  },
};

/** The paths that need two connections. */
export const ON_SERVERS: Readonly<Record<string, Path>> = {
  async 'locks of the server'(stack) {
    const db = stack.db as SqlDatabase;
    const key = unique();
    const backend = db.dialect === 'postgres' ? sessionLockBackend : namedLockBackend;
    await using one = createLocks(backend(db));
    await using other = createLocks(backend(db));
    const held = await one.acquire(key);
    expect(await other.tryAcquire(key)).toBeUndefined();
    expect(await held.release()).toBe('released');
    if (db.dialect !== 'postgres') return;
    const lock = (tx: SqlTransaction<Dialect>): Promise<unknown> =>
      transactionLock(tx as SqlTransaction, key, { waitMs: 0 });
    await db.transaction(async (tx) => {
      await lock(tx);
      await expect(stack.transaction(lock)).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
    });
    await stack.transaction(lock);
  },
};

/** The paths that use the database alone. */
export const ON_DATABASES: Readonly<Record<string, Path>> = {
  async jobs(stack) {
    let runs = 0;
    await using q = await open(stack, { jobs: { yearly: { cron: '0 0 29 2 *', run: () => runs++ } } });
    await q.drain();
    await q.jobs.runNow('yearly');
    await q.drain();
    await q.drain();
    expect(runs).toBe(1);
    expect(await q.jobs.runs('yearly')).toMatchObject([{ outcome: 'succeeded', manual: true, attempts: 1 }]);
  },

  async 'the store of a replica'({ db }) {
    await migrate(db, replicationSchema);
    const store = await sqlStore(db);
    await store.load();
    const entry = { seq: 1, epoch: 1, atMs: 2 ** 40, hash: 'ab', key: unique(), value: BYTES };
    const notes = JSON.stringify(VALUE);
    await store.append({ epoch: 1, notes }, 0, [entry]);
    const found = [await store.get(entry.key), ...(await store.read(0, 1_000))];
    expect(found.map((one) => ({ ...one, value: Buffer.from(one?.value ?? []) }))).toEqual([entry, entry]);
    expect(await store.load()).toMatchObject({ epoch: 1, notes, last: { seq: 1 } });
  },
};

/** The paths that use a database server alone. */
export const ON_SERVER_DATABASES: Readonly<Record<string, Path>> = {
  async 'the log'(stack) {
    const database = stack.db as SqlDatabase;
    await migrate(database, sqlLogSchema);
    const entry = { index: 1, term: 3, kind: 'command' as const, data: BYTES };
    const name = randomId(systemRuntime);
    const first = createSqlLog({ database, name });
    await first.load();
    await first.write({ entries: [entry] }, { sync: true });
    await first.close();
    await using log = createSqlLog({ database, name });
    expect((await log.load()).last).toBe(1);
    const entries = await log.read(1, 2, 1_000);
    expect(entries.map((one) => ({ ...one, data: Buffer.from(one.data) }))).toEqual([entry]);
  },

  async 'two-phase commit'(stack) {
    const db = stack.db as SqlDatabase;
    await migrate(db, decisionSchema);
    const table = `${db.quorateSchema ?? ''}_sold`;
    await db.query(`create table ${table} (n int)`);
    const [a, b] = [sqlParticipant('a', db), sqlParticipant('b', db)];
    const name = `m${randomId(systemRuntime).slice(0, 8)}`;
    await using manager = createTransactionManager({
      name,
      participants: [a, b],
      decisions: sqlDecisions(db),
    });
    await manager.atomic([a, b], async (branches) => {
      for (const branch of branches) await branch.query(`insert into ${table} values (1)`);
    });
    await manager.close();
    expect((await db.query(`select n from ${table}`)).rows).toHaveLength(2);
  },

  async 'the copy of a table'(stack) {
    const db = stack.db as SqlDatabase;
    const [original, copy] = ['original', 'copy'].map((name) => `${db.quorateSchema ?? ''}_${name}`) as [
      string,
      string,
    ];
    const time = db.dialect === 'postgres' ? 'timestamp(6)' : 'datetime(6)';
    const columns = `row_id int primary key, big_number bigint, unit_price decimal(30, 10), is_paid boolean, paid_at ${time}, extra_data json`;
    for (const table of [original, copy]) await db.query(`create table ${table} (${columns})`);
    const [big, price, at] = [
      '9007199254740993',
      '12345678901234567890.0123456789',
      `'2026-01-02 03:04:05.123456'`,
    ];
    await db.query(`insert into ${original} values (1, ${big}, ${price}, false, ${at}, '{"snake_key": 1}')`);
    await db.query(`insert into ${copy} (row_id) values (2)`);
    const tables = { from: sqlTable({ db, table: original }), to: sqlTable({ db, table: copy }) };
    expect(await reconcile(tables)).toMatchObject({ repaired: 1, removed: 1 });
    const { rows } = await db.query(
      `select 1 from ${copy} where row_id = 1 and big_number = ${big} and unit_price = ${price} and not is_paid
         and paid_at = ${at} and concat(extra_data, '') = '{"snake_key": 1}'`,
    );
    expect(rows).toHaveLength(1);
  },

  async configuration(stack) {
    if (stack.db.dialect !== 'postgres') return;
    await migrate(stack.db, configSchema);
    const options = { backend: postgresBackend(stack.db as SqlDatabase), namespace: 'shop' };
    const schemas = {
      limit: { '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) } },
    } as const;
    await using writer = await openConfig({ ...options, schemas });
    await writer.publish({ limit: VALUE });
    await using reader = await openConfig({ ...options, schemas });
    expect(reader.get('limit')).toEqual(VALUE);
  },

  async 'the broker'(stack) {
    if (stack.db.dialect !== 'postgres') return;
    await migrate(stack.db, queueSchema);
    await using broker = postgresBroker(stack.db as SqlDatabase);
    await broker.declare(['queued'], 'group');
    await using q = await open(stack);
    await using relay = createRelay({ db: stack.db, publish: broker.publish });
    await stack.transaction((tx) => q.outbox.publish(tx, { topic: 'queued', payload: VALUE }));
    await relay.drain();
    const received = deferred<unknown>();
    await broker.subscribe(['queued'], 'group', ({ payload }) => received.resolve(payload), {
      onError: received.reject,
    });
    expect(await received.promise).toEqual(VALUE);
  },
};
