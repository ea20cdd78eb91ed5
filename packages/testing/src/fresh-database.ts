import { randomId, sleep, systemRuntime } from '@quorate/runtime';
import pg from 'pg';
import { service, type ServiceOptions } from './api.js';
import { loadMysql2 } from './clients.js';
import { withMongo } from './services/mongodb.js';

/** An empty database of its own on the shared server. */
export interface FreshDatabase extends AsyncDisposable {
  readonly url: string;
  readonly name: string;
  /** Ends all connections to it and removes it. */
  drop(): Promise<void>;
}

/** Creates an empty database on the shared server, for one test file or one test. */
export async function freshDatabase(
  kind: 'postgres' | 'mysql' | 'mongodb',
  options?: ServiceOptions,
): Promise<FreshDatabase> {
  const server = await service(kind, options);
  const name = `quorate_test_${randomId(systemRuntime).slice(0, 16)}`;
  const dialect = { postgres: onPostgres, mysql: onMysql, mongodb: onMongodb }[kind];
  // MongoDB creates a database with its first collection.
  if ('run' in dialect) await dialect.run(server, `create database ${name}`);
  const url = new URL(server);
  url.pathname = `/${name}`;
  const drop = (): Promise<void> => dialect.drop(server, name);
  return { url: url.href, name, drop, [Symbol.asyncDispose]: drop };
}

/** How long clients that were just ended may take to be gone. In polls, which a stall of the machine does not use up. */
const LEAVE_POLLS = 40;
const LEAVE_INTERVAL_MS = 10;

const onPostgres = {
  run: (url: string, statement: string) => withPostgres(url, (client) => client.query(statement)),

  /**
   * A client of pg is ended before its connection is: dropped at once, the database would take those connections
   * down with an error that nobody listens for any more.
   */
  drop: (url: string, name: string) =>
    withPostgres(url, async (client) => {
      const inUse = 'select 1 from pg_stat_activity where datname = $1 limit 1';
      for (let poll = 0; poll < LEAVE_POLLS && (await client.query(inUse, [name])).rowCount !== 0; poll++) {
        await sleep(systemRuntime, LEAVE_INTERVAL_MS);
      }
      await client.query(`drop database if exists ${name} with (force)`);
    }),
};

const onMysql = {
  async run(url: string, statement: string): Promise<void> {
    const connection = await loadMysql2().createConnection({ uri: url });
    try {
      await connection.query(statement);
    } finally {
      await connection.end();
    }
  },

  drop: (url: string, name: string) => onMysql.run(url, `drop database if exists ${name}`),
};

const onMongodb = {
  async drop(url: string, name: string): Promise<void> {
    await withMongo(url, (client) => client.db(name).dropDatabase());
  },
};

/** Runs `work` with a client of its own. */
export async function withPostgres<T>(url: string, work: (client: pg.Client) => Promise<T>): Promise<T> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    return await work(client);
  } finally {
    await client.end();
  }
}
