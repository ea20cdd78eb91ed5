import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { DatabaseSync } from 'node:sqlite';
import Database from 'better-sqlite3';
import { drizzle } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import { Kysely, SqliteDialect } from 'kysely';
import { Client } from 'pg';
import { healthHandler, type Quorate, quorate, type QuorateOptions, saga } from 'quorate';
import { memoryBackend, memoryLockSpace } from 'quorate/distributed-lock/memory';
import { deferred, sleep, systemRuntime } from 'quorate/runtime';
import { createVirtualRuntime } from 'quorate/runtime/virtual';
import { sqliteDatabase } from 'quorate/sql/sqlite';
import { describe, expect, it } from 'vitest';

const open = (options: Partial<QuorateOptions> = {}) =>
  quorate({ db: new DatabaseSync(':memory:'), ...options });

describe('quorate', () => {
  it.each([
    [{ db: 'postgres://ann:secret@host/shop' }, /^(?!.*secret).*db.*a pool of pg/],
    [{ db: drizzle.mock() }, /such as db\.\$client.*drizzleTransaction.*an instance of Drizzle/],
    [{ db: knex({ client: 'pg' }) }, /knexTransaction.*an instance of Knex/],
    [
      { db: new Kysely({ dialect: new SqliteDialect({ database: new Database(':memory:') }) }) },
      /kyselyTransaction.*an instance of Kysely/,
    ],
    [{ db: new Client() }, /a pool of pg.*a single connection/],
    [{ db: Promise.resolve() }, /a pool of pg.*a promise/],
    [{ broker: {} }, /service must be given beside `broker`/],
    [{ service: '' }, /: service must be/],
    [{ partitions: 0 }, /: partitions must be an integer/],
    [{ event: {} }, /event/],
    [{ events: { paid: 1 } }, /events\.paid/],
    [{ retention: { sagasMs: 30 } }, /retention\.sagasMs/],
    [{ jobs: { report: { everyMs: 5, run: () => 1 } } }, /jobs\.report\.everyMs/],
    [{ events: { paid: () => 1 }, relay: { leasMs: 1 } }, /: relay\.leasMs must .*did you mean leaseMs/],
    [{ events: { paid: () => 1 }, relay: { leaseMs: -1 } }, /: relay\.leaseMs must .*got -1$/],
    [{ coordinator: { polMs: 1 } }, /: coordinator\.polMs must/],
    [{ outbox: { ordr: 'commit' } }, /: outbox\.ordr must/],
    [{ outbox: 'commit' }, /: outbox must be an object/],
    [{ migrate: false }, /not run: locks from 1, outbox from 1.*quorate migrate/],
  ])('refuses %o', async (options, message) => {
    await expect(open(options as never)).rejects.toThrow(message);
  });

  it('needs no tables of locks on SQLite if it keeps its locks elsewhere', async () => {
    const db = new Database(':memory:');
    await (await open({ db })).close();
    db.exec(`drop table quorate_lock; drop table quorate_lock_floor; drop table quorate_lock_guard;
      delete from quorate_migration where name = 'quorate_lock'`);
    const errors: unknown[] = [];
    const onError = (error: unknown) => void errors.push(error);
    await using q = await open({ db, migrate: false, lockBackend: memoryBackend(), onError });
    expect(await q.locks.using('a', () => 1)).toBe(1);
    expect(await q.prune()).toMatchObject({ locks: 0 });
    expect(errors).toEqual([]);
  });

  it.each([true, false])(
    'keeps the partitions that the tables were made with; migrate: %s',
    async (migrate) => {
      const db = new Database(':memory:');
      await (await open({ db, partitions: 40 })).close();
      await using q = await open({ db, migrate, events: { paid: () => 1 } });
      expect(q.relay?.status().partitions).toHaveLength(40);
      await expect(open({ db, migrate, partitions: 16 })).rejects.toThrow(
        /partitions must be left out or 40/,
      );
    },
  );

  it('works from its start to its close', async () => {
    const q = await open({ start: false });
    expect(q.health().status).toBe('working');
    await q.start();
    expect(q.health().status).toBe('working');
    await Promise.all([q.close(), q.close()]);
    expect(q.health().status).toBe('stalled');
    await expect(q.drain()).rejects.toMatchObject({ code: 'QUORATE_CLOSED' });
  });

  it('is ready without a start, as a replica that only serves requests', async () => {
    const q = await open({ start: false, events: { t: () => undefined } });
    await using server = createServer(healthHandler({ q })).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    expect((await fetch(`http://127.0.0.1:${port}/ready`)).status).toBe(200);
    await q.close();
    expect(q.health().status).toBe('stalled');
  });

  it('runs no handler before the caller has the result, however slow the database is', async () => {
    const db = sqliteDatabase(new Database(':memory:'));
    await using first = await open({ db, start: false });
    await db.transaction((tx) => first.outbox.publish(tx, { topic: 't', payload: 0 }));
    const slow: typeof db = {
      dialect: db.dialect,
      session: (...call) => db.session(...call),
      transaction: (...call) => db.transaction(...call),
      async query(text, ...rest) {
        if (text.includes('outbox_job')) await sleep(systemRuntime, 100);
        return db.query(text, ...rest);
      },
    };
    const handled = deferred<boolean>();
    let hasResult = false;
    const t = (): void => {
      handled.resolve(hasResult);
    };
    const q = await open({ db: slow, events: { t } });
    hasResult = true;
    expect(await handled.promise).toBe(true);
    await q.close();
  });

  it("gives the gaps that an inbox finds to the service's logger", async () => {
    const logged: string[] = [];
    await using q = await open({ start: false, logger: { error: ({ message }) => logged.push(message) } });
    const third = { id: 'm', topic: 't', key: 'k', headers: { 'key-sequence': 'series:3' } };
    await q.inbox('books').transaction(q.db, third, () => undefined);
    expect(logged).toEqual([expect.stringMatching(/KEY_GAP: messages 1 to 2 of "t"/)]);
  });

  it.each([
    ['a drain', false, (q: Quorate) => q.drain(), 60_000],
    ['a minute', true, () => undefined, 60_000],
    ['a start', false, (q: Quorate) => q.start().then(() => q.drain()), 60_000],
    ['a close', false, (q: Quorate) => q.close(), 60_000],
  ])('after %s, reports jobs that wait for a start: %s', async (_, isReported, act, passedMs) => {
    const runtime = createVirtualRuntime();
    const errors: Error[] = [];
    const jobs = { report: { everyMs: 3_600_000, run: () => 1 } };
    await using q = await open({ runtime, jobs, start: false, onError: (error) => errors.push(error) });
    await act(q);
    await runtime.advance(passedMs);
    const expected = {
      message: expect.stringMatching(/not run: report/) as string,
      cause: { code: 'JOBS_NOT_STARTED' },
    };
    expect(errors).toMatchObject(isReported ? [expected] : []);
  });

  it('names the schema that has the tables', async () => {
    const db = new Database(':memory:');
    await (await open({ db, schema: 'billing' })).close();
    await expect(open({ db, schema: 'biling', migrate: false })).rejects.toThrow(/"biling", but .*"billing"/);
  });

  it('lets a job under way finish, with its saga and its lock, and leaves new ticks to others', async () => {
    const order = saga('order').step('pay', { run: () => 1, compensate: 'none' });
    const q = await open({ sagas: [order] });
    const [begun, go] = [deferred(), deferred()];
    const job = q.once('nightly', async () => {
      begun.resolve();
      await go.promise;
      return q.locks.using('order', () => q.coordinator.begin(order, { input: {} }));
    });
    await begun.promise;
    const closed = q.close({ drainMs: 60_000 });
    await new Promise(setImmediate);
    expect(await q.once('other', () => 'ran')).toBeUndefined();
    go.resolve();
    expect(await job).toMatchObject({ created: true });
    await closed;
  });

  it('names a job that is cut off', async () => {
    const errors: Error[] = [];
    const q = await open({ onError: (error) => errors.push(error) });
    const begun = deferred();
    const job = q.once('nightly', (signal) => {
      begun.resolve();
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    });
    await begun.promise;
    await Promise.all([expect(job).rejects.toThrow(/closed/), q.close({ drainMs: 10 })]);
    expect(errors[0]).toMatchObject({
      message: expect.stringMatching(/"nightly" is cut off/) as string,
      cause: { code: 'JOB_CUT_OFF' },
    });
  });

  it('runs a job and the retention on one of two replicas', async () => {
    const runtime = createVirtualRuntime();
    const space = memoryLockSpace({ runtime });
    const order = saga('order').step('pay', { run: () => 1, compensate: 'none' });
    const db = new Database(':memory:');
    db.function('unixepoch', { varargs: true }, () => runtime.now() / 1_000);
    let ticks = 0;
    const replica = () =>
      open({
        db,
        runtime,
        sagas: [order],
        retention: { sagasMs: 60_000 },
        lockBackend: space.backend(),
        coordinator: { pollMs: 600_000, leaseMs: 3_600_000 },
        jobs: { report: { everyMs: 1_800_000, run: () => ticks++ } },
      });
    await using first = await replica();
    await using second = await replica();
    await first.coordinator.begin(order, { input: {} });
    await first.drain();
    await runtime.advance(3_599_000);
    expect(await second.coordinator.list()).toHaveLength(1);
    await runtime.advance(2_000);
    expect(ticks).toBe(2);
    expect(await second.coordinator.list()).toEqual([]);
  });
});
