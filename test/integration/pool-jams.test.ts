// @tier slow
// No call jams the pool: 30 calls at once on a default pool of ten, and the code of each reads through that pool.
// Every public call that holds a connection while the user's code runs belongs in MEMBERS.
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import { defineSaga, defineTask, quorate } from 'quorate';
import {
  createTransactionManager,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from 'quorate/atomic-commit';
import { createLogTransactions, followerSchema, followLog } from 'quorate/atomic-commit/ordered-log';
import { remoteParticipant, serveParticipant } from 'quorate/atomic-commit/transport';
import { memoryBroker } from 'quorate/brokers';
import { createLocks } from 'quorate/distributed-lock';
import { namedLockBackend } from 'quorate/distributed-lock/mysql';
import { updateWithVersion } from 'quorate/distributed-lock/optimistic';
import { sessionLockBackend } from 'quorate/distributed-lock/postgres';
import { createSqlLog, sqlLogSchema } from 'quorate/durable-log/sql';
import { createIdempotency, receiveWebhooks } from 'quorate/http';
import { createInbox } from 'quorate/outbox';
import { deferred, sleep, systemRuntime, type Timer } from 'quorate/runtime';
import { migrate, type SqlDatabase } from 'quorate/sql';
import { mysqlDatabase } from 'quorate/sql/mysql2';
import { pgDatabase, pgListener } from 'quorate/sql/pg';
import { postgresDatabase } from 'quorate/sql/postgres';
import { participant, twoPhaseMessage } from 'quorate/tcc-saga';
import { createMemoryNetwork, createTransport } from 'quorate/transport';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { logOfOne } from '../../packages/atomic-commit/test/log-cluster.js';

const CALLS = Array.from({ length: 30 }, (_, at) => at);
const PATIENT = { timeout: 60_000, interval: 20 };
/** A direct call takes the last connection after a stall of two seconds. A busy machine must not make quick work look like that. */
const runtime = { ...systemRuntime, monotonic: () => systemRuntime.monotonic() / 20 };

let names = 0;
const newName = () => `n${++names}`;
const each = (call: (at: number) => Promise<unknown>) => Promise.all(CALLS.map(call));

/** Default pools. `keep` takes a connection as an application does, and returns the way to give it back. */
const DRIVERS = {
  pg(url: string) {
    const pool = new pg.Pool({ connectionString: url });
    return {
      db: pgDatabase(pool, { runtime }),
      read: () => pool.query('select 1'),
      keep: () => pool.connect(),
      listener: () => pgListener(pool),
      end: () => pool.end(),
    };
  },
  mysql2(uri: string) {
    const pool = createPool({ uri });
    return {
      db: mysqlDatabase(pool, { runtime }),
      read: () => pool.query('select 1'),
      keep: () => pool.getConnection(),
      end: () => pool.end(),
    };
  },
  postgres(url: string) {
    const sql = postgres(url, { onnotice: () => undefined });
    return {
      db: postgresDatabase(sql, { runtime }),
      read: async () => await sql`select 1`,
      keep: () => sql.reserve(),
      end: () => sql.end(),
    };
  },
};
type Pool = ReturnType<(typeof DRIVERS)[keyof typeof DRIVERS]>;

/** Each takes connections of the pool until the test ends. `other` is the same database on another pool. */
const KEEPERS: Record<string, (pool: Pool, other: SqlDatabase) => Promise<unknown>> = {
  alone: () => Promise.resolve(),
  async 'beside a session lock, a log, a listener and a migration'(pool, other) {
    const { db } = pool;
    await takeSessionLock(db);
    await loadLog(db);
    if ('listener' in pool) {
      const listener = pool.listener();
      onTestFinished(() => listener.close());
      await listener.listen('news', () => undefined);
    }
    await beginMigration(db, other);
  },
  async "beside two of the application's connections"({ keep }) {
    for (const kept of [await keep(), await keep()]) onTestFinished(() => kept.release());
  },
};

async function takeSessionLock(db: SqlDatabase) {
  const locks = createLocks((db.dialect === 'postgres' ? sessionLockBackend : namedLockBackend)(db));
  onTestFinished(() => locks.close());
  await locks.using(newName(), () => undefined);
}

async function loadLog(db: SqlDatabase) {
  const log = createSqlLog({ database: db, name: newName() });
  onTestFinished(() => log.close());
  await log.load();
}

/** Begins a migration that waits for a row until the test ends. */
async function beginMigration(db: SqlDatabase, other: SqlDatabase) {
  const [isLocked, mayEnd] = [deferred(), deferred()];
  const blocker = other.transaction(async (tx) => {
    await tx.query('update brake set n = n + 1');
    isLocked.resolve();
    await mayEnd.promise;
  });
  await isLocked.promise;
  const up = `update brake set n = 0`;
  const migration = migrate(db, {
    name: newName(),
    migrations: [{ id: 1, name: 'wait', sql: { postgres: up, mysql: up } }],
  });
  onTestFinished(async () => {
    mayEnd.resolve();
    await Promise.all([blocker, migration]);
  });
  const running =
    db.dialect === 'postgres'
      ? `select 1 from pg_stat_activity where datname = current_database() and query like '${up}%'`
      : `select 1 from information_schema.processlist where db = database() and info like '${up}%'`;
  await expect.poll(async () => (await other.query(running)).rows.length, PATIENT).toBe(1);
}

interface Stage {
  readonly db: SqlDatabase;
  readonly other: SqlDatabase;
  /** The user's code. */
  readonly work: () => Promise<null>;
}

async function service(db: SqlDatabase, options: object) {
  const q = await quorate({ db, retention: false, ...options });
  onTestFinished(() => q.close());
  return q;
}

async function runSagas(db: SqlDatabase, kind: 'sagas' | 'tasks', definition) {
  const { coordinator } = await service(db, { [kind]: [definition] });
  return () =>
    each(async () => {
      const { id } = await coordinator.begin(definition, { input: null });
      expect(await coordinator.wait(id)).toMatchObject({ status: 'completed' });
    });
}

function managerOf(other: SqlDatabase, member) {
  // Recovery takes connections of the same pool.
  const options = { name: newName(), participants: [member], recoverEveryMs: 50 };
  const manager = createTransactionManager({ ...options, decisions: sqlDecisions(other) });
  onTestFinished(() => manager.close());
  return manager;
}

async function addToRows({ db, other, work }: Stage, rowOf: (at: number) => number, options = {}) {
  await other.query('update till set cents = 0');
  const add = ({ cents }: { cents: number }) => work().then(() => ({ cents: cents + 1 }));
  return async () => {
    await each((at) => updateWithVersion(db, 'till', rowOf(at), add, options));
    expect(Number((await other.query('select sum(cents) as sum from till')).rows[0]?.sum)).toBe(30);
  };
}

const post = (id: string) =>
  new Request('http://shop.test/', { method: 'POST', headers: { 'idempotency-key': id }, body: id });

/** Each sets its part up, and returns the function that makes the 30 calls. */
const MEMBERS: Record<string, (stage: Stage) => Promise<() => Promise<unknown>> | (() => Promise<unknown>)> =
  {
    'inbox.transaction'({ db, work }) {
      const inbox = createInbox({ consumer: newName() });
      return () => each((at) => inbox.transaction(db, `m${at}`, work));
    },
    async subscribers({ db, work }) {
      const [topic, done] = [newName(), new Set()];
      const subscribes = { [topic]: async (_, { payload }) => void (await work(), done.add(payload)) };
      const q = await service(db, {
        broker: memoryBroker(),
        service: 'shop',
        publishes: [topic],
        subscribes,
      });
      return async () => {
        const events = CALLS.map((payload) => ({ topic, payload }));
        await q.db.transaction((tx) => q.outbox.publish(tx, events));
        await expect.poll(() => done.size, PATIENT).toBe(30);
      };
    },
    'idempotent requests'({ db, work }) {
      const [idempotency, scope] = [createIdempotency({ db }), newName()];
      const answer = async () => new Response(await work(), { status: 201 });
      return () =>
        each(async (at) =>
          expect((await idempotency.run(post(`k${at}`), { scope }, answer)).status).toBe(201),
        );
    },
    'webhook receivers'({ db, work }) {
      const verify = (body: Buffer) => ({ id: String(body), payload: null });
      const receive = receiveWebhooks({
        db,
        inbox: createInbox({ consumer: newName() }),
        verify,
        handle: work,
      });
      return () => each(async (at) => expect((await receive(post(`w${at}`))).status).toBe(204));
    },
    steps: ({ db, work }) =>
      runSagas(
        db,
        'sagas',
        defineSaga(newName(), (s) => s.transaction('work', { run: work })),
      ),
    'end hooks': ({ db, work }) =>
      runSagas(
        db,
        'tasks',
        defineTask(newName(), () => null, { onCompleted: work }),
      ),
    participants({ db, work }) {
      const perform = participant(db, { run: work });
      return () => each(() => perform({ gid: newName(), branch: 'b', op: 'run', input: null, outputs: {} }));
    },
    async 'two-phase messages'({ db, work }) {
      const message = twoPhaseMessage(newName(), {
        db,
        deliver: { mail: () => null },
        checkAfterMs: 600_000,
      });
      const { coordinator } = await service(db, { sagas: [message.definition] });
      return () => each(() => message.send(coordinator, { input: null }, work));
    },
    atomic({ db, other, work }) {
      const member = sqlParticipant('shop', db);
      const manager = managerOf(other, member);
      return () => each(() => manager.atomic([member], work, { timeoutMs: PATIENT.timeout }));
    },
    async serveParticipant({ db, other, work }) {
      const network = createMemoryNetwork();
      const [here, there] = [createTransport(network.link('here')), createTransport(network.link('there'))];
      await Promise.all([here.start(), there.start()]);
      const served = serveParticipant(there, {
        participant: sqlParticipant('shop', db),
        operations: { work },
      });
      onTestFinished(() =>
        served
          .close()
          .then(() => here.close())
          .then(() => there.close()),
      );
      const remote = remoteParticipant(here, { name: 'shop', node: 'there', timeoutMs: PATIENT.timeout });
      const manager = managerOf(other, remote);
      return () =>
        each(() => manager.atomic([remote], ([tx]) => tx.call('work', null), { timeoutMs: PATIENT.timeout }));
    },
    async followLog({ db, work }) {
      const { log, machine, close } = await logOfOne();
      const transactions = createLogTransactions({ log });
      onTestFinished(() => transactions.close().then(close));
      const prefixes = CALLS.map(() => `${newName()}/`);
      const { index } = await transactions.transact((tx) => {
        for (const prefix of prefixes) tx.put(`${prefix}key`, 1);
        return Promise.resolve();
      });
      const apply = () => work().then(() => undefined);
      return () =>
        each(async (at) => {
          await using follower = followLog({
            machine,
            db,
            prefix: prefixes[at],
            apply,
            timeoutMs: PATIENT.timeout,
          });
          await follower.reached(index);
        });
    },
    'updateWithVersion on one hot row': (stage) => addToRows(stage, () => 0),
    'updateWithVersion on 30 locked rows': (stage) => addToRows(stage, (at) => at, { pessimisticAfter: 0 }),
  };

/**
 * The combinations without the promise, which `docs/sql/transactions.md` names too. `postgres` does not show how many of its
 * connections are in use, so we cannot see those of the application. `pool-admission.test.ts` has the warning that it gets instead.
 * An ORM's own transaction, as in the option `transaction` of idempotent requests, is no member: Quorate does not take its connection.
 */
const EXCEPTIONS = new Set(["postgres, beside two of the application's connections"]);

/** The user's code. The first calls read only when no further one has begun for a moment, so that they hold all that they can get. */
function crowd(read: () => Promise<unknown>) {
  const isFull = deferred();
  let timer: Timer | undefined;
  const seen = { reads: 0 };
  const work = async () => {
    timer?.cancel();
    timer = systemRuntime.setTimer(150, () => isFull.resolve());
    await isFull.promise;
    await sleep(systemRuntime, 3);
    await read();
    seen.reads++;
    return null;
  };
  return { work, seen };
}

/** Each begins to keep a connection while this many handlers are at work, and resolves when it has it. */
const LATECOMERS: Record<string, [number, (db: SqlDatabase, other: SqlDatabase) => Promise<unknown>]> = {
  'the first session lock': [9, takeSessionLock],
  'a log': [9, loadLog],
  'a migration': [9, beginMigration],
  // The migration gets the last usual connection. After a second, it asks for another one.
  'the watch of a migration': [8, beginMigration],
};

describe.each(Object.entries(DRIVERS))('a default pool of %s', (driver, open) => {
  let fresh: Awaited<ReturnType<typeof freshDatabase>>;
  let other: Pool;

  beforeAll(async () => {
    fresh = await (driver === 'mysql2'
      ? freshDatabase('mysql')
      : freshDatabase('postgres', { twoPhase: true }));
    other = DRIVERS[driver === 'mysql2' ? driver : 'pg'](fresh.url);
    const { db } = other;
    await (await quorate({ db, start: false })).close();
    for (const schema of [decisionSchema, followerSchema, sqlLogSchema]) await migrate(db, schema);
    await db.query('create table brake (n int)');
    await db.query('insert into brake values (0)');
    await db.query('create table till (id int primary key, cents int, version int)');
    await db.query(`insert into till values ${CALLS.map((id) => `(${id}, 0, 1)`).join()}`);
  });
  afterAll(() => other.end().then(() => fresh.drop()));

  const keepers = Object.entries(KEEPERS).filter(([name]) => !EXCEPTIONS.has(`${driver}, ${name}`));
  describe.each(keepers)('%s', (_, keepConnections) => {
    it.each(Object.entries(MEMBERS))(
      'is not jammed by %s',
      async (_, member) => {
        const pool = open(fresh.url);
        onTestFinished(() => pool.end());
        const { work, seen } = crowd(pool.read);
        const call = await member({ db: pool.db, other: other.db, work });
        await keepConnections(pool, other.db);
        await call();
        expect(seen.reads).toBeGreaterThanOrEqual(30);
      },
      PATIENT.timeout,
    );
  });

  it.each(Object.entries(LATECOMERS))(
    'is not jammed when %s begins beside handlers that have yet to read',
    async (_, [handlers, keep]) => {
      const pool = open(fresh.url);
      onTestFinished(() => pool.end());
      const [inbox, mayRead] = [createInbox({ consumer: newName() }), deferred()];
      let begun = 0;
      const work = async () => {
        begun++;
        await mayRead.promise;
        await pool.read();
      };
      const handled = CALLS.slice(0, handlers).map((at) => inbox.transaction(pool.db, `m${at}`, work));
      await expect.poll(() => begun, PATIENT).toBe(handlers);
      const kept = keep(pool.db, other.db);
      await sleep(systemRuntime, 1_500);
      mayRead.resolve();
      await Promise.all([...handled, kept]);
    },
    PATIENT.timeout,
  );
});
