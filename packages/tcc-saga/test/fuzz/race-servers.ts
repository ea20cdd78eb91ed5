// Real databases whose clock the trial sets. Their statements, locks and transactions are their own, but no real time has to pass.
import { deferred } from '@quorate/runtime';
import { type Dialect, migrate, type StatementResult } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { tccSagaSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import { createConnection } from 'mysql2/promise';
import pg from 'pg';

export interface Connection {
  readonly id: number;
  run(nowMs: number, text: string, values?: readonly unknown[]): Promise<StatementResult>;
}

export interface Server extends AsyncDisposable {
  readonly dialect: Dialect;
  /** The connections that nobody uses. */
  readonly idle: Connection[];
  connect(): Promise<Connection>;
  /** Whether each of these connections waits for a lock, and the server will not end that wait by itself. */
  areBlocked(ids: readonly number[]): Promise<boolean>;
  deleteTasks(): Promise<unknown>;
}

export const SERVERS = { sqlite: sqliteServer, postgres: postgresServer, mysql: mysqlServer } as const;

/** These functions come before the server's own in the search path. All transactions see a sequence change at once. */
const POSTGRES_CLOCK = `create sequence clock; select setval('clock', 1); ${[
  'clock_timestamp() returns timestamptz volatile',
  'statement_timestamp() returns timestamptz stable',
]
  .map(
    (head) => `create function public.${head} language plpgsql
      as $$ begin return to_timestamp(pg_sequence_last_value('clock') / 1000.0); end $$`,
  )
  .join(';')}`;

async function postgresServer(): Promise<Server> {
  const fresh = await freshDatabase('postgres');
  const clients: pg.Client[] = [];
  async function open(): Promise<pg.Client> {
    const options = '-c search_path=public,pg_catalog -c deadlock_timeout=20 -c synchronous_commit=off';
    const client = new pg.Client({ connectionString: fresh.url, options });
    clients.push(client);
    await client.connect();
    return client;
  }
  const own = await open();
  await own.query(POSTGRES_CLOCK);
  await migrate(pgDatabase(own), tccSagaSchema);

  // Planning each statement anew would take most of the time.
  const names = new Map<string, string>();
  function prepared(text: string, values: readonly unknown[] = []): pg.QueryConfig {
    if (!names.has(text)) names.set(text, `s${String(names.size)}`);
    return values.length === 0 ? { text } : { text, name: names.get(text), values: [...values] };
  }
  let clockMs = 0;
  return {
    dialect: 'postgres',
    idle: [],
    async connect() {
      const client = await open();
      const { rows } = await client.query<{ id: number }>('select pg_backend_pid() as id');
      return {
        id: Number(rows[0]?.id),
        async run(nowMs, text, values) {
          if (nowMs !== clockMs) await own.query(prepared(`select setval('clock', $1)`, [(clockMs = nowMs)]));
          return client.query(prepared(text, values));
        },
      };
    },
    async areBlocked(ids) {
      const text = 'select id, pg_blocking_pids(id) as blockers from unnest($1::int[]) id';
      const { rows } = await own.query<{ id: number; blockers: number[] }>(prepared(text, [ids]));
      const blockers = new Map(rows.map((row) => [row.id, row.blockers]));
      const isDeadlocked = (id: number, path: readonly number[]): boolean =>
        path.includes(id) || (blockers.get(id) ?? []).some((next) => isDeadlocked(next, [...path, id]));
      return rows.every((row) => row.blockers.length > 0 && !isDeadlocked(row.id, []));
    },
    deleteTasks: () => own.query('truncate saga_instance, saga_instance_worker cascade'),
    async [Symbol.asyncDispose]() {
      await Promise.all(clients.map((client) => client.end()));
      await fresh.drop();
    },
  };
}

async function mysqlServer(): Promise<Server> {
  const fresh = await freshDatabase('mysql');
  const first = await createConnection(fresh.url);
  const [own, clients] = [mysqlDatabase(first), [first]];
  await migrate(own, tccSagaSchema);
  return {
    dialect: 'mysql',
    idle: [],
    async connect() {
      const client = await createConnection(fresh.url);
      const db = mysqlDatabase(client);
      clients.push(client);
      let clockMs = 0;
      return {
        id: client.threadId,
        async run(nowMs, text, values) {
          if (nowMs !== clockMs)
            await client.query(`set timestamp = ${String(((clockMs = nowMs) + 0.1) / 1_000)}`);
          return db.query(text, values);
        },
      };
    },
    // The tables of `information_schema` would answer from a cache.
    async areBlocked(ids) {
      const { rows } = await own.query<{ Status: string }>('show engine innodb status');
      const open = rows[0]?.Status.split('\n---TRANSACTION').slice(1) ?? [];
      return ids.every((id) =>
        open.some((text) => text.includes('LOCK WAIT') && text.includes(`thread id ${String(id)},`)),
      );
    },
    deleteTasks: () =>
      own.query('delete from saga_instance').then(() => own.query('delete from saga_instance_worker')),
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.destroy();
      await fresh.drop();
    },
  };
}

/** All connections share one client, so a transaction makes the others wait in line. */
async function sqliteServer(): Promise<Server> {
  const client = new Database(':memory:');
  let [clockMs, count] = [0, 0];
  client.function('unixepoch', { varargs: true }, () => (clockMs + 0.1) / 1_000);
  const [prepare, statements] = [client.prepare.bind(client), new Map<string, unknown>()];
  Object.assign(client, {
    prepare: (text: string) => statements.get(text) ?? statements.set(text, prepare(text)).get(text),
  });
  const db = sqliteDatabase(client);
  await migrate(db, tccSagaSchema);

  const line = new Map<number, () => void>();
  let holder: number | undefined;
  async function run(
    id: number,
    ...[nowMs, text, values]: Parameters<Connection['run']>
  ): Promise<StatementResult> {
    clockMs = nowMs;
    if ((holder ??= id) !== id) {
      const turn = deferred();
      line.set(id, turn.resolve);
      await turn.promise;
    }
    try {
      const result = await db.query(text, values);
      // A query without rows has no count.
      return (statements.get(text) as Database.Statement | undefined)?.reader === true
        ? { rows: result.rows }
        : result;
    } finally {
      if (!client.inTransaction) {
        [holder] = line.keys();
        line.get(holder ?? 0)?.();
        line.delete(holder ?? 0);
      }
    }
  }
  return {
    dialect: 'sqlite',
    idle: [],
    connect() {
      const id = ++count;
      return Promise.resolve({ id, run: (...statement) => run(id, ...statement) });
    },
    areBlocked: (ids) => Promise.resolve(ids.every((id) => line.has(id))),
    deleteTasks: () =>
      db.query('delete from saga_instance').then(() => db.query('delete from saga_instance_worker')),
    [Symbol.asyncDispose]: () => Promise.resolve(void client.close()),
  };
}
