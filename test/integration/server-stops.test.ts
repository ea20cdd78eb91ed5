// @tier slow
// A database can shut down while a part holds a stream or a session on it, and the part's target is slow or down. The part then closes,
// and its slot has not moved past unfinished work. A new part that holds something open on a database is added to MEMBERS.
import { openConfig } from '@quorate/config-and-naming';
import { configSchema, postgresBackend } from '@quorate/config-and-naming/postgres';
import { createLocks } from '@quorate/distributed-lock';
import { namedLockBackend } from '@quorate/distributed-lock/mysql';
import { lockSchema, sessionLockBackend } from '@quorate/distributed-lock/postgres';
import { mongoDatabase } from '@quorate/mongodb';
import { createLogRelay, createOutbox, createOutboxSlot } from '@quorate/outbox';
import { followPostgres } from '@quorate/replication-adapters/pg';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { type PgChangeBatch, pgChanges, type PgChangesOptions } from '@quorate/sql/pg-changes';
import { mysqlTablesSource, pgTablesSource, sqlTables, startSync, syncSchema } from '@quorate/table-sync';
import { freshDatabase, type Instance, isolated, startPostgres } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import { createConnection, createPool } from 'mysql2/promise';
import pg from 'pg';
import { quorate } from 'quorate';
import { describe, expect, it, onTestFinished } from 'vitest';

const onError = () => undefined;
const never = () => new Promise<never>(() => {});
const ITEM = 'create table item (id int primary key, note text)';
/** More than the buffers of a reader and its socket hold. */
const BACKLOG = `insert into item select n, repeat('x', 1500) from generate_series(100, 30000) n`;
const ONE_ROW = `insert into item values (2, 'unfinished')`;

function poolOf(connectionString: string) {
  const pool = new pg.Pool({ connectionString }).on('error', onError);
  pool.on('connect', (client) => client.on('error', onError));
  onTestFinished(() => pool.end());
  return pool;
}

async function postgresServer() {
  const server = await startPostgres({ settings: { synchronous_commit: 'local' } });
  const pool = poolOf(server.url);
  await pool.query(`${ITEM}; insert into item values (1, ''); create publication s for table item`);
  const connect = () =>
    new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig);
  const one = async (text: string) => Object.values((await pool.query(text)).rows[0] ?? {})[0];
  const streams = (count = 1) =>
    expect
      .poll(() => one(`select count(*)::int from pg_stat_replication where sent_lsn is not null`))
      .toBe(count);
  const source = { connect, slot: 's', publication: 's', onError };
  return { server, pool, db: pgDatabase(pool), source, one, streams };
}
type Postgres = Awaited<ReturnType<typeof postgresServer>>;

/** A target in another server. `lock` makes it hang. */
async function copyTarget() {
  const fresh = await freshDatabase('postgres');
  onTestFinished(() => fresh.drop());
  const pool = poolOf(fresh.url);
  const db = pgDatabase(pool);
  await pool.query(ITEM);
  await migrate(db, syncSchema);
  async function lockOnceLoaded() {
    await expect.poll(async () => (await pool.query('select from item')).rowCount).toBe(1);
    const client = await pool.connect();
    onTestFinished(() => client.release(true));
    await client.query('begin; lock table item in share mode');
  }
  return { to: sqlTables({ db }), lockOnceLoaded };
}

/** A consumer of `pgChanges` that hangs at the first batch that `hangsAt` picks. */
function consumer(
  { source }: Postgres,
  hangsAt: (batch: PgChangeBatch) => boolean,
  options: Partial<PgChangesOptions> = {},
) {
  let saved: string | undefined;
  const stream = pgChanges({
    ...source,
    ...options,
    ...('checkpoint' in options && { checkpoint: () => saved }),
  });
  const hangs = (async () => {
    for (
      let next = await stream.next();
      next.done !== true && !hangsAt(next.value);
      next = await stream.next()
    ) {
      saved = next.value.checkpoint ?? saved;
      next.value.acknowledge();
    }
  })();
  return { stream, hangs };
}

async function hangingConsumer(postgres: Postgres, write: string, options?: Partial<PgChangesOptions>) {
  const { stream, hangs } = consumer(
    postgres,
    ({ snapshot, changes }) => !snapshot && changes.length > 0,
    options,
  );
  await postgres.streams();
  await postgres.pool.query(write);
  await hangs;
  return () => stream.close();
}

async function hangingCopy(postgres: Postgres, write: string) {
  const { to, lockOnceLoaded } = await copyTarget();
  const sync = startSync({ name: 'copy', from: pgTablesSource(postgres.source), to, onError });
  await postgres.streams();
  await lockOnceLoaded();
  await postgres.pool.query(write);
  return () => sync.close({ drainMs: 0 });
}

async function logRelay({ db, source, streams }: Postgres, handle: () => unknown) {
  await createOutboxSlot(db, 's');
  const { connect, slot } = source;
  const relay = createLogRelay({ db, connect, slot, onError, publish: { t: handle }, deadLetter: never });
  await relay.start();
  await streams();
  const publish = (count: number, level = 'local') =>
    db.transaction(async (tx) => {
      await tx.query(`set local synchronous_commit = ${level}`);
      const message = { topic: 't', key: 'k', payload: 'x'.repeat(5_000) };
      await createOutbox({ slot }).publish(
        tx,
        Array.from({ length: count }, () => message),
      );
    });
  const hasRead = () => expect.poll(() => relay.status().inFlight).toBeGreaterThan(0);
  return { relay, publish, hasRead, close: () => relay.close({ drainMs: 0 }) };
}

async function setStandbys({ pool, one }: Postgres, names: string) {
  await pool.query(`alter system set synchronous_standby_names = '${names}'`);
  await pool.query('select pg_reload_conf()');
  await expect.poll(() => one('show synchronous_standby_names')).toBe(names);
  await pool.query('checkpoint');
}

/** Each begins a part, leaves it with unfinished work, and resolves with the function that closes it. */
type Member<Server> = (server: Server) => Promise<() => Promise<unknown>>;

const STREAMS: Record<string, Member<Postgres>> = {
  'pgChanges whose consumer hangs': (postgres) => hangingConsumer(postgres, ONE_ROW),
  'pgChanges with checkpoints': (postgres) =>
    hangingConsumer(postgres, ONE_ROW, { checkpoint: undefined } as never),
  'pgChanges with a full buffer': (postgres) => hangingConsumer(postgres, BACKLOG),
  async 'the second stream of a reload, with a full buffer'(postgres) {
    const options = { checkpoint: undefined, reloadTables: true, maxBufferedBytes: 2 ** 20 } as never;
    const { stream, hangs } = consumer(postgres, ({ reload }) => reload?.step === 'rows', options);
    await postgres.streams();
    stream.reload({ schema: 'public', name: 'item' });
    await hangs;
    await postgres.pool.query(BACKLOG);
    await expect.poll(() => stream.health().lagMs).toBeGreaterThan(0);
    // The reload opens its stream, while the consumer stays in the first part of the backlog.
    await stream.next();
    await postgres.streams(2);
    return () => stream.close();
  },
  'a copy whose table is locked': (postgres) => hangingCopy(postgres, ONE_ROW),
  'a copy with a full buffer': (postgres) => hangingCopy(postgres, BACKLOG),
  async 'followPostgres whose target hangs'({ source, streams, pool }) {
    let calls = 0;
    const apply = ({ snapshot, changes }: Pick<PgChangeBatch, 'snapshot' | 'changes'>) =>
      snapshot || changes.length === 0 ? Promise.resolve() : (calls++, never());
    const following = followPostgres({
      ...source,
      timeoutMs: 600_000,
      target: { hasCopy: () => Promise.resolve(false), apply },
    });
    await streams();
    await pool.query(ONE_ROW);
    await expect.poll(() => calls).toBe(1);
    return () => following.close({ drainMs: 0 });
  },
  async 'a log relay whose handler fails'(postgres) {
    const { publish, hasRead, close } = await logRelay(postgres, () => Promise.reject(new Error('down')));
    await publish(1);
    await hasRead();
    return close;
  },
  async 'a paused log relay with a full buffer'(postgres) {
    const { relay, publish, hasRead, close } = await logRelay(postgres, never);
    relay.pause();
    await publish(8_000);
    await hasRead();
    return close;
  },
  async 'a log relay that waits for a commit'(postgres) {
    const { publish, hasRead, close } = await logRelay(postgres, never);
    await setStandbys(postgres, 'absent');
    publish(1, 'on').catch(onError);
    await hasRead();
    return close;
  },
};

const SESSIONS: Record<string, Member<Postgres>> = {
  async 'a listener, a watch of configuration and a session lock'({ db, pool }) {
    for (const schema of [configSchema, lockSchema]) await migrate(db, schema);
    const listener = pgListener(pool, { onError });
    const backend = postgresBackend(db, { listener });
    const config = await openConfig({ backend, namespace: 'shop', schemas: {}, onError });
    const locks = createLocks(sessionLockBackend(db), { onError });
    await locks.acquire('held');
    return () => Promise.all([config.close(), locks.close({ drainMs: 0 })]).then(() => listener.close());
  },
};

async function mysqlParts({ url }: Instance) {
  const pool = createPool({ uri: url, multipleStatements: true });
  onTestFinished(() => pool.end().catch(onError));
  await pool.query(`create database shop; use shop; ${ITEM}; insert into item values (1, '')`);
  const connect = () => createConnection(new URL('/shop', url).href);
  const { to, lockOnceLoaded } = await copyTarget();
  const sync = startSync({
    name: 'copy',
    from: mysqlTablesSource({ connect, tables: ['item'], onError }),
    to,
    onError,
  });
  await lockOnceLoaded();
  const digits = `(select 0 as n ${[1, 2, 3, 4, 5, 6, 7, 8, 9].map((n) => `union select ${n}`).join(' ')})`;
  await pool.query(`insert into shop.item select 10 + a.n + 10 * b.n + 100 * c.n + 1000 * d.n, repeat('x', 3000)
    from ${digits} a, ${digits} b, ${digits} c, ${digits} d`);
  const locks = createLocks(namedLockBackend(mysqlDatabase(pool), { scope: 'shop' }), { onError });
  await locks.acquire('held');
  return () => Promise.all([sync.close({ drainMs: 0 }), locks.close({ drainMs: 0 })]);
}

async function mongoRelay({ url }: Instance) {
  const client = await new MongoClient(url).connect();
  onTestFinished(() => client.close());
  let calls = 0;
  const q = await quorate({
    db: mongoDatabase(client.db('shop')),
    events: { t: () => (calls++, never()) },
    onError,
  });
  await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 't', payload: 1 }));
  await expect.poll(() => calls).toBe(1);
  return () => q.close({ drainMs: 0 });
}

/** Asks for the usual shutdown, and never kills. */
async function expectToStop(server: Instance, signal: NodeJS.Signals) {
  process.kill(server.pid, signal);
  await expect.poll(() => server.isRunning).toBe(false);
}

describe('PostgreSQL shuts down beside', () => {
  it.each(Object.entries({ ...STREAMS, ...SESSIONS }))('%s', async (name, begin) => {
    const postgres = await postgresServer();
    await using server = postgres.server;
    const close = await begin(postgres);
    await expectToStop(server, 'SIGINT');
    await close();
    if (!(name in STREAMS)) return;
    await server.restart();
    const unfinished = `select count(*)::int from pg_logical_slot_peek_binary_changes('s', null, 1,
      'proto_version', '1', 'publication_names', 's', 'messages', 'true')`;
    await expect.poll(() => postgres.one(unfinished)).toBeGreaterThan(2);
  });
});

it('MySQL shuts down beside a copy whose table is locked, and a named lock', async () => {
  const settings = { 'log-bin': 'log', 'server-id': '1', 'binlog-format': 'ROW' };
  await using server = await isolated('mysql', { settings });
  const close = await mysqlParts(server);
  await expectToStop(server, 'SIGTERM');
  await close();
});

it('MongoDB shuts down beside a relay whose handler hangs', async () => {
  await using server = await isolated('mongodb');
  const close = await mongoRelay(server);
  await expectToStop(server, 'SIGTERM');
  await close();
});

it.each(['remote_write', 'on'])(
  'a reader that is the synchronous standby releases no unfinished commit when the server asks for a report: %s',
  async (level) => {
    const postgres = await postgresServer();
    await using _ = postgres.server;
    await setStandbys(postgres, '*');
    // A reader whose timers are slow lets the server ask, as a shutdown does.
    const runtime: typeof systemRuntime = {
      ...systemRuntime,
      setTimer: (ms, ...rest) => systemRuntime.setTimer(ms === 2_000 ? 600_000 : ms, ...rest),
    };
    const stream = pgChanges({ ...postgres.source, snapshot: false, timeoutMs: 6_000, runtime });
    const first = stream.next();
    await postgres.streams();
    let isCommitted = false;
    const committed = postgres.pool
      .query(`begin; set local synchronous_commit = ${level}; ${ONE_ROW}; commit`)
      .then(() => (isCommitted = true));
    const batch = (await first).value as PgChangeBatch;
    const received = `select write_lsn - '0/0' >= ${batch.position} and flush_lsn is null from pg_stat_replication`;
    await expect.poll(() => postgres.one(received)).toBe(true);
    await sleep(systemRuntime, 200);
    expect(isCommitted).toBe(false);
    batch.acknowledge();
    await committed;
    await stream.close();
  },
);
