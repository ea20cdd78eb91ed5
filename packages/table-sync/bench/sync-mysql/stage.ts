// The servers of the benchmark, and its tables.
import { basename } from 'node:path';
import { type Instance, isolated, startPostgres } from '@quorate/testing';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import pg from 'pg';
import { DURABLE } from '../sync-stage.js';

export const IS_MARIADB = ['', 'mariadbd'].includes(basename(process.env['MYSQLD'] ?? ''));

/** The server's own defaults for its log and for durability, which the servers of tests replace. */
const DEFAULTS = {
  'innodb-flush-log-at-trx-commit': '1',
  ...(IS_MARIADB
    ? { 'sync-binlog': '0', 'innodb-log-file-size': '96M' }
    : { 'sync-binlog': '1', 'innodb-redo-log-capacity': '100M' }),
};
const WRITERS = 16;
const ROWS_IN_INSERT = 10_000;

/** A database to follow. Each table has the columns `id` and `amount`. The rows of `marker` show how far a follower is. */
export interface Database {
  readonly name: string;
  readonly tables: readonly string[];
}

/** A server, with one connection to it. */
export interface Server extends AsyncDisposable {
  readonly isPostgres: boolean;
  readonly pid: number;
  readonly port: number;
  urlOf(database: Database): string;
  /** Resolves with the first row. */
  query(text: string): Promise<string[]>;
  /** Creates the empty tables, and directs `query` to them. */
  create(database: Database): Promise<void>;
  /** Writes the changed pages, so that the next follower does not share the disk with that. */
  settle(database: Database): Promise<void>;
  /** Counts the statements of other connections. Only differences have a meaning. */
  statements(): Promise<number>;
}

function definitionOf(table: string, isPostgres: boolean): string {
  const time = isPostgres ? 'timestamp(6)' : 'datetime(6)';
  const more = ['account', 'entry'].includes(table) ? `, owner int, changed ${time}, note varchar(100)` : '';
  return `create table ${table} (id int primary key, amount int not null${more})`;
}

const placesOf = ({ pid, port, url }: Instance) => ({
  pid,
  port,
  urlOf: ({ name }: Database) => new URL(name, url).href,
});

let lastServerId = 0;

export async function startMysql({ isSource = false } = {}): Promise<Server> {
  const settings = {
    ...DEFAULTS,
    ...(IS_MARIADB && isSource && { 'log-bin': 'binlog', 'binlog-format': 'ROW' }),
    'innodb-buffer-pool-size': DURABLE.shared_buffers.replace(/B$/, ''),
    'server-id': String(++lastServerId),
  };
  const instance = await isolated('mysql', { settings });
  const connection = await createConnection({ uri: instance.url, rowsAsArray: true, bigNumberStrings: true });
  let own = 0;
  const query = async (text: string): Promise<string[]> => {
    own++;
    const [rows] = await connection.query<RowDataPacket[][]>(text);
    return rows[0]?.map(String) ?? [];
  };
  return {
    ...placesOf(instance),
    isPostgres: false,
    query,
    async create({ name, tables }) {
      await query(`create database ${name}`);
      await query(`use ${name}`);
      for (const table of tables) await query(definitionOf(table, false));
    },
    async settle({ name, tables }) {
      await query(`flush tables ${tables.map((table) => `${name}.${table}`).join()} for export`);
      await query('unlock tables');
    },
    statements: async () => Number((await query(`show global status like 'Questions'`))[1]) - own,
    async [Symbol.asyncDispose]() {
      await connection.end();
      await instance.stop();
    },
  };
}

export async function startPostgresCopy(): Promise<Server> {
  const settings = { ...DURABLE, shared_preload_libraries: 'pg_stat_statements' };
  const instance = await startPostgres({ settings });
  const connect = async (url: string): Promise<pg.Client> => {
    const client = new pg.Client({ connectionString: url, options: '-c pg_stat_statements.track=none' });
    await client.connect();
    return client;
  };
  let client = await connect(instance.url);
  const query = async (text: string): Promise<string[]> =>
    (await client.query({ text, rowMode: 'array' })).rows[0]?.map(String) ?? [];
  // Counting costs time, so only the first call of `statements` turns it on.
  const track = async (what: string): Promise<void> => {
    await query(`alter system set pg_stat_statements.track = '${what}'`);
    await query('select pg_reload_conf()');
  };
  await track('none');
  return {
    ...placesOf(instance),
    isPostgres: true,
    query,
    async create({ name, tables }) {
      await query(`create database ${name}`);
      await client.end();
      client = await connect(instance.database(name));
      for (const table of tables) await query(definitionOf(table, true));
    },
    async settle() {
      await query('checkpoint');
    },
    async statements() {
      await query('create extension if not exists pg_stat_statements');
      await track('top');
      return Number((await query('select coalesce(sum(calls), 0) from pg_stat_statements'))[0]);
    },
    async [Symbol.asyncDispose]() {
      await client.end();
      await instance.stop();
    },
  };
}

/** The number of rows in all tables, and a sum that every write of the benchmark changes. */
export async function digestOf(server: Server, { name, tables }: Database): Promise<string> {
  const path = server.isPostgres ? '' : `${name}.`;
  const parts = tables.map((table) => `select count(*) n, sum(1.0 * id * amount) s from ${path}${table}`);
  const text = `select sum(n), round(coalesce(sum(s), 0)) from (${parts.join(' union all ')}) parts`;
  return (await server.query(text)).join(' ');
}

/** Runs `write` while the source does not wait for the disk. */
async function quickly(source: Server, write: () => Promise<unknown>): Promise<void> {
  await source.query('set global innodb_flush_log_at_trx_commit = 0, global sync_binlog = 0');
  await write();
  await source.query(
    `set global innodb_flush_log_at_trx_commit = 1, global sync_binlog = ${DEFAULTS['sync-binlog']}`,
  );
}

/** Creates the database in the source, with accounts of about 100 bytes, and the procedure that writes backlogs. */
export async function fill(source: Server, database: Database, rows: number): Promise<void> {
  await source.create(database);
  const digit = `(${Array.from({ length: 10 }, (_, d) => `select ${d} d`).join(' union all ')})`;
  const numbers = `select 1 + 1000 * a.d + 100 * b.d + 10 * c.d + e.d n from ${digit} a, ${digit} b, ${digit} c, ${digit} e`;
  for (let done = 0; done < rows; done += ROWS_IN_INSERT)
    await source.query(`insert into account select ${done} + n, n % 1000, n, now(6), sha2(${done} + n, 256)
      from (${numbers}) numbers where ${done} + n <= ${rows} order by n`);
  // Multiples of this prime visit each of the accounts once, far apart.
  await source.query(`create procedure transact(n bigint, last bigint, accounts int, has_entry bool)
    while n <= last do
      start transaction;
      update account set amount = amount + 1, changed = now(6) where id = 1 + n * 611953 % accounts;
      if has_entry then insert into entry values (n, 1, n, now(6), sha2(n, 256)); end if;
      commit;
      set n = n + ${WRITERS};
    end while`);
}

/** Transactions that each update one of the first `accounts` accounts, and may insert an entry. */
export interface Backlog {
  readonly transactions: number;
  readonly accounts: number;
  readonly hasEntry: boolean;
}

let written = 0;

export async function writeBacklog(source: Server, database: Database, backlog: Backlog): Promise<void> {
  const first = written + 1;
  written += backlog.transactions;
  const write = async (_: unknown, writer: number): Promise<void> => {
    const connection = await createConnection(source.urlOf(database));
    await connection.query('call transact(?)', [
      [first + writer, written, backlog.accounts, backlog.hasEntry],
    ]);
    await connection.end();
  };
  await quickly(source, () => Promise.all(Array.from({ length: WRITERS }, write)));
}
