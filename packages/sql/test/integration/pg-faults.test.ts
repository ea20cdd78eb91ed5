// @tier slow
import { adoptTransaction, migrate } from '@quorate/sql';
import { sqlConnection } from '@quorate/sql/internal';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase } from '@quorate/sql/postgres';
import { freshDatabase, isolated } from '@quorate/testing';
import pg from 'pg';
import postgres from 'postgres';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';

const database = await freshDatabase('postgres');
const pools: pg.Pool[] = [];
/** No listener for `error`: users do not add one either. */
function open(options: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString: database.url, max: 3, ...options });
  pools.push(pool);
  return pool;
}
const pool = open();
const db = pgDatabase(pool);
await db.query('create table note (text text primary key)');
beforeEach(() => db.query('truncate note'));
afterAll(async () => {
  await Promise.all(pools.map((one) => one.end()));
  await database.drop();
});

async function notes(): Promise<string[]> {
  const { rows } = await db.query<{ text: string }>('select text from note order by text');
  return rows.map(({ text }) => text);
}

test('the server ends idle connections, and the process goes on', async () => {
  const idle = open();
  const other = pgDatabase(idle);
  await Promise.all([other.query('select 1'), other.query('select 1')]);
  const lost = new Promise<void>((resolve) => {
    idle.on('remove', () => {
      if (idle.totalCount === 0) resolve();
    });
  });
  await db.query(
    'select pg_terminate_backend(pid) from pg_stat_activity where pid <> pg_backend_pid() and datname = current_database() and state = $1',
    ['idle'],
  );
  await lost;
  expect((await other.query('select 1 as n')).rows).toEqual([{ n: 1 }]);
});

test('a statement beside an open savepoint is refused, for the savepoint would undo it', async () => {
  const write = (text: string) => ['insert into note values ($1)', [text]] as const;
  const beside = db.transaction(async (tx) => {
    const [failed, published] = await Promise.allSettled([
      tx.savepoint(async (inner) => {
        await inner.query(...write('undone'));
        throw new Error('no');
      }),
      tx.query(...write('beside')),
    ]);
    expect(failed.status).toBe('rejected');
    if (published.status === 'rejected') throw published.reason;
  });
  await expect(beside).rejects.toMatchObject({ code: 'SAVEPOINT_BUSY' });

  await db.transaction(async (tx) => {
    await tx.query(...write('before'));
    // Code inside may use the outer handle, also for a savepoint of its own.
    await tx.savepoint(async () => {
      await tx.query(...write('inside'));
      await tx.savepoint(() => tx.query(...write('nested')));
    });
    await tx.savepoint(() => Promise.reject(new Error('no'))).catch(() => undefined);
    await tx.query(...write('after'));
  });
  expect(await notes()).toEqual(['after', 'before', 'inside', 'nested']);
});

test('a session that the server ended before COMMIT is a definite failure with the reason of the server', async () => {
  const ended = db.transaction(async (tx) => {
    const { rows } = await tx.query<{ pid: number }>('select pg_backend_pid() as pid');
    await tx.query(`insert into note values ('lost')`);
    await tx.query(`set local idle_in_transaction_session_timeout = 50`);
    const alive = 'select count(*)::int as n from pg_stat_activity where pid = $1';
    while ((await db.query<{ n: number }>(alive, [rows[0]?.pid])).rows[0]?.n === 1);
  });
  await expect(ended).rejects.toMatchObject({ code: '25P03' });
  expect(await notes()).toEqual([]);
});

test('a connection to a server that became read-only does not go back to the pool', async () => {
  const one = open({ max: 1 });
  const other = pgDatabase(one);
  // The session is read-only as after a fail-over; a new connection leads to the new primary.
  await other.query('set default_transaction_read_only = on');
  const write = () => other.transaction((tx) => tx.query(`insert into note values ('late')`));
  await expect(write()).rejects.toMatchObject({ code: '25006' });
  await write();
  expect(await notes()).toEqual(['late']);

  await other.query('set default_transaction_read_only = on');
  const add = (text: string) =>
    other.session(async (session) => {
      const added = await session.query('insert into note values ($1)', [text]).catch(() => undefined);
      return added?.rowCount;
    });
  expect(await add('later')).toBeUndefined();
  expect(await add('later')).toBe(1);
});

test('an adapter that does not count rows is an error where the number matters', async () => {
  const client = {};
  const rowsOnly = adoptTransaction(client, {
    dialect: 'postgres',
    run: async (_, text, values) => ({ rows: (await pool.query(text, values as unknown[])).rows }),
  });
  expect((await rowsOnly.query(`insert into note values ('x') returning text`)).rowCount).toBe(1);
  const silent = await rowsOnly.query(`insert into note values ('y')`);
  expect(silent.rows).toEqual([]);
  expect(() => silent.rowCount).toThrow('ROW_COUNT_MISSING');
  const ddl = sqlConnection('postgres', () => Promise.resolve({ rows: [], rowCount: null }));
  expect((await ddl.query('create table x ()')).rowCount).toBe(0);
});

test('migrate names the adapter that a pool needs', async () => {
  await expect(migrate(new pg.Pool() as never, { name: 'shop', migrations: [] })).rejects.toThrow(
    'pgDatabase',
  );
});

test('an index is made concurrently while other processes migrate, and a failed statement is run again', async () => {
  const migrations = [
    { id: 1, name: 'table', sql: { postgres: 'create table big (n int)' } },
    {
      id: 2,
      name: 'index',
      transaction: false,
      sql: {
        postgres: 'drop index if exists big_n; create index concurrently big_n on big (n);',
      },
    },
    { id: 3, name: 'more', sql: { postgres: 'create table more (n int)' } },
  ];
  const set = { name: 'concurrent', migrations };
  const results = await Promise.all([1, 2, 3, 4].map(() => migrate(pgDatabase(open({ max: 2 })), set)));
  expect(results.flatMap(({ applied }) => applied).sort()).toEqual([1, 2, 3]);
  expect(await migrate(db, set)).toEqual({ applied: [] });
  const { rows } = await db.query(`select indisvalid from pg_index where indexrelid = 'big_n'::regclass`);
  expect(rows).toEqual([{ indisvalid: true }]);
});

test('a connection that fails while the pool lends it fails the transaction, and not the process', async () => {
  const lending = open();
  const other = pgDatabase(lending);
  const goodbye = new Error('terminating connection due to administrator command');
  // The driver reads the server's goodbye from the packet that made the client ready, before any promise settles.
  lending.once('acquire', (client) => {
    queueMicrotask(() => client.emit('error', goodbye));
  });
  await expect(other.transaction((tx) => tx.query('select 1'))).rejects.toBe(goodbye);
  expect((await other.query('select 1 as n')).rows).toEqual([{ n: 1 }]);
});

test('a migration of the toolkit lets writers pass a dump, and builds a large index concurrently', async () => {
  const first = {
    id: 1,
    name: 'table',
    sql: { postgres: 'create table wide as select generate_series(1, 300000) as n' },
  };
  const second = {
    id: 2,
    name: 'index',
    sql: { postgres: 'create index wide_n on wide (n); alter table wide add m int' },
  };
  await migrate(db, { name: 'quorate_wide', migrations: [first] });
  const dump = await open().connect();
  await dump.query('begin; lock table wide in access share mode');
  const waits: Error[] = [];
  const migrated = migrate(db, {
    name: 'quorate_wide',
    migrations: [first, second],
    onError: (error) => waits.push(error),
  });
  await expect.poll(() => waits.length).toBe(1);
  await db.query('insert into wide values (0)');
  const indexes = async () =>
    (await db.query(`select indexname from pg_indexes where tablename = 'wide'`)).rows;
  expect(await indexes()).toEqual([{ indexname: 'wide_n_draft_2' }]);
  dump.release(true);
  expect(await migrated).toEqual({ applied: [2] });
  expect(await indexes()).toEqual([{ indexname: 'wide_n' }]);
});

/** Makes a large table, and returns migrations whose next one takes two seconds to index it. */
async function slowIndexOn(table: string) {
  const statements = [
    `create table ${table} as select generate_series(1, 300000) as n;
     create function ${table}_slow(n int) returns int immutable language plpgsql
       as 'begin if n = 1 then perform pg_sleep(2); end if; return n; end'`,
    `create index ${table}_n on ${table} (${table}_slow(n))`,
  ];
  const migrations = statements.map((postgres, at) => ({ id: at + 1, name: 'step', sql: { postgres } }));
  const set = { name: `quorate_${table}`, migrations };
  await migrate(db, { ...set, migrations: migrations.slice(0, 1) });
  return set;
}

async function indexesOf(table: string): Promise<unknown[]> {
  const { rows } = await db.query('select indexname from pg_indexes where tablename = $1', [table]);
  return rows.map(({ indexname }) => indexname);
}

test('a large index that exceeds statement_timeout is refused, and never built while writers wait', async () => {
  const set = await slowIndexOn('long');
  await expect(migrate(pgDatabase(open({ statement_timeout: 1_000 })), set)).rejects.toMatchObject({
    code: 'MIGRATION_INTERRUPTED',
    message: expect.stringContaining('the owner of the tables, with no time limit'),
  });
  expect(await migrate(db, set)).toEqual({ applied: [2] });
  expect(await indexesOf('long')).toEqual(['long_n']);
});

test.each([
  { end: 'lock_timeout', table: 'impatient', options: { lock_timeout: 200 } },
  { end: 'a lost connection', table: 'severed', options: {} },
])('a large index is not built while writers wait after $end ends its concurrent build', async (row) => {
  const { table, options } = row;
  const set = await slowIndexOn(table);
  // A concurrent build waits for this snapshot, and a blocking one does not.
  const report = await open().connect();
  await report.query('begin isolation level repeatable read; select 1');
  const failures: unknown[] = [];
  const onError = (error: unknown): void => void failures.push(error);
  const first = migrate(pgDatabase(open(options)), { ...set, onError }).catch(onError);
  const sever = `select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'virtualxid'
    and query like 'create index concurrently severed%'`;
  await expect
    .poll(async () => {
      await db.query(sever);
      return failures.length > 0 || (await indexesOf(table)).includes(`${table}_n`);
    })
    .toBe(true);
  const meanwhile = await indexesOf(table);
  report.release(true);
  await first;
  expect(meanwhile).not.toContain(`${table}_n`);
  expect(await migrate(db, set)).toEqual({ applied: table === 'severed' ? [2] : [] });
  expect(await indexesOf(table)).toEqual([`${table}_n`]);
});

test('a large index is not built while writers wait after its build is ended behind a vacuum', async () => {
  const set = await slowIndexOn('vacuumed');
  const vacuum = await open().connect();
  await vacuum.query('begin; lock table vacuumed in share update exclusive mode');
  const migrated = migrate(db, { ...set, onError: () => undefined }).catch((error: unknown) => error);
  const sever = `select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'relation'
    and query like 'create index concurrently vacuumed%'`;
  await expect.poll(async () => (await db.query(sever)).rows.length).toBe(1);
  vacuum.release(true);
  expect(await migrated).toMatchObject({ code: '57P01' });
  expect(await indexesOf('vacuumed')).toEqual([]);
});

test("a concurrent build ends when the migration's own connection is lost", async () => {
  const set = await slowIndexOn('orphaned');
  const vacuum = await open().connect();
  onTestFinished(() => vacuum.release(true));
  await vacuum.query('begin; lock table orphaned in share update exclusive mode');
  const migrated = migrate(pgDatabase(open({ application_name: 'orphaned' })), set).catch(
    (error: unknown) => error,
  );
  const sessions = `from pg_stat_activity where application_name = 'orphaned'`;
  const builds = async () =>
    (await db.query(`select 1 ${sessions} and query like 'create index%'`)).rows.length;
  await expect.poll(builds).toBe(1);
  await db.query(`select pg_terminate_backend(pid) ${sessions} and state = 'idle in transaction'`);
  expect(await migrated).toMatchObject({ code: '57P01' });
  await expect.poll(builds).toBe(0);
});

test('a migration gives way to a concurrent build that waits for its transaction', async () => {
  const set = await slowIndexOn('crossed');
  const waiting = `select 1 from pg_stat_activity where wait_event = 'virtualxid' and query like '%concurrently crossed_old%'`;
  let earlier: Promise<unknown> | undefined;
  const crossed: typeof db = {
    dialect: db.dialect,
    query: (...all) => db.query(...all),
    session: (...all) => db.session(...all),
    transaction: (work, options) =>
      db.transaction(async (tx) => {
        if (earlier !== undefined) return work(tx);
        // Any statement has a snapshot. A cursor keeps it until the other build has seen it.
        await tx.query('declare held cursor for select 1');
        earlier = open().query('create index concurrently crossed_old on crossed (n)');
        await expect.poll(async () => (await db.query(waiting)).rowCount).toBe(1);
        await tx.query('close held');
        return work(tx);
      }, options),
  };
  expect(await migrate(crossed, set)).toEqual({ applied: [2] });
  await earlier;
  expect(await indexesOf('crossed')).toEqual(expect.arrayContaining(['crossed_n', 'crossed_old']));
});

test('a large index whose builds all end in lock_timeout is refused', async () => {
  const set = await slowIndexOn('hurried');
  const report = await open().connect();
  onTestFinished(() => report.release(true));
  await report.query('begin; lock table hurried in share update exclusive mode');
  const hurried = pgDatabase(open({ lock_timeout: 200 }));
  await expect(migrate(hurried, { ...set, onError: () => undefined })).rejects.toMatchObject({
    code: 'MIGRATION_INTERRUPTED',
    message: expect.stringMatching(/lock timeout[^;]*; run [^;]*locks$/),
  });
});

/** Only a concurrent build is visible while it runs. */
async function expectConcurrentBuild(table: string, migrated: Promise<unknown>): Promise<void> {
  await expect.poll(() => indexesOf(table)).not.toEqual([]);
  expect(await indexesOf(table)).toEqual([`${table}_n_draft_2`]);
  expect(await migrated).toEqual({ applied: [2] });
}

test('a large index is built concurrently when the second of two connections is busy at first', async () => {
  const set = await slowIndexOn('shared');
  const sql = postgres(database.url, { max: 2 });
  onTestFinished(() => sql.end({ timeout: 0 }));
  const busy = sql`select pg_sleep(2)`.execute();
  await expectConcurrentBuild('shared', migrate(postgresDatabase(sql), set));
  await busy;
});

test('a large index is built concurrently by a role that may not see locks, and gets its second connection late', async () => {
  const set = await slowIndexOn('limited');
  const url = new URL(database.url);
  const role = (url.username = url.password = `${url.pathname.slice(1)}_limited`);
  await db.query(`create role ${role} login password '${role}' connection limit 2;
    alter table limited owner to ${role}; grant all on quorate_migration to ${role}; grant create on schema public to ${role};
    revoke select on pg_locks from public`);
  const [other, sql] = [new pg.Client(url.href), postgres(url.href, { onnotice: () => undefined })];
  onTestFinished(async () => {
    await sql.end({ timeout: 0 });
    await db.query(`drop owned by ${role}; drop role ${role}`);
  });
  await other.connect();
  const busy = other.query('select pg_sleep(2)').then(() => other.end());
  await expectConcurrentBuild('limited', migrate(postgresDatabase(sql), set));
  await busy;
});

test.each(['pg', 'postgres'])('a single connection of %s finishes an interrupted index', async (driver) => {
  const table = `single_${driver}`;
  const set = await slowIndexOn(table);
  await expect(migrate(pgDatabase(open({ statement_timeout: 1_000 })), set)).rejects.toThrow();
  expect(await indexesOf(table)).toEqual([`${table}_n_draft_2`]);
  const [client, sql] = [new pg.Client(database.url), postgres(database.url, { max: 1 })];
  onTestFinished(() => Promise.all([client.end(), sql.end({ timeout: 0 })]).then(() => undefined));
  await client.connect();
  const single = driver === 'pg' ? pgDatabase(client) : postgresDatabase(sql);
  expect(await migrate(single, set)).toEqual({ applied: [2] });
  expect(await indexesOf(table)).toEqual([`${table}_n`]);
  expect((await single.query('select 1 as n')).rows).toEqual([{ n: 1 }]);
});

test.each(['pg', 'postgres'])(
  'behind PgBouncer, a statement of %s that is given up frees its rows',
  async (driver) => {
    await using pooler = await isolated('pgbouncer', { settings: { upstream: database.url } });
    const url = new URL(database.url);
    url.port = String(pooler.port);
    const client =
      driver === 'pg'
        ? new pg.Pool({ connectionString: url.href })
        : postgres(url.href, { max: 1, prepare: false });
    const pooled = client instanceof pg.Pool ? pgDatabase(client) : postgresDatabase(client);
    await db.query(`insert into note values ('held')`);
    const giveUp = new AbortController();
    const work = pooled.transaction(
      async (tx) => {
        await tx.query('select text from note for update');
        await tx.query('select pg_sleep(600)');
      },
      { signal: giveUp.signal },
    );
    const sleeping = `select 1 from pg_stat_activity where datname = current_database() and wait_event = 'PgSleep'`;
    await expect.poll(async () => (await db.query(sleeping)).rowCount).toBe(1);
    giveUp.abort(new Error('too late'));
    await expect(work).rejects.toThrow('too late');
    await expect
      .poll(async () => (await db.query('select text from note for update skip locked')).rowCount)
      .toBe(1);
    await client.end();
  },
);
