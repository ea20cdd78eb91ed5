// A private server of each kind, with a default client for the shop and a way to sample what the server holds.
import { mongoDatabase } from '@quorate/mongodb';
import { isolated, startPostgres } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import mysql from 'mysql2/promise';
import pg from 'pg';
import type { Sample } from './gauges.js';
import type { ShopOptions } from './shop.js';

export interface Server extends AsyncDisposable {
  readonly version: string;
  readonly db: ShopOptions['db'];
  sample(): Promise<Sample>;
}

export const SERVERS = { postgres: onPostgres, mysql: onMysql, mongodb: onMongodb };

/** Runs a query, and returns the last column of its rows. */
type Ask = (text: string) => Promise<unknown[]>;

const sum = (values: readonly unknown[]): number => values.reduce<number>((all, one) => all + Number(one), 0);
const lastColumn = (rows: readonly object[]): unknown[] =>
  rows.map((row): unknown => Object.values(row).at(-1));

async function sumsOf(ask: Ask, queries: Partial<Record<keyof Sample, string>>): Promise<Sample> {
  const sample: Record<string, number> = {};
  for (const [name, text] of Object.entries(queries)) sample[name] = sum(await ask(text));
  return sample;
}

function countRows(tables: readonly unknown[]): string {
  return tables.map((table) => `select count(*) from ${String(table)}`).join(' union all ');
}

async function onPostgres(): Promise<Server> {
  const server = await startPostgres();
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => undefined);
  // A session sees only its own statements and cursors, so ask through the shop's pool, which lends its busiest connection.
  const ask: Ask = async (text) => lastColumn((await pool.query<object>(text)).rows);
  return {
    version: server.version,
    db: pool,
    sample: async () =>
      sumsOf(ask, {
        'prepared statements': 'select count(*) from pg_prepared_statements',
        cursors: 'select count(*) from pg_cursors',
        connections: `select count(*) from pg_stat_activity where backend_type = 'client backend'`,
        locks: 'select count(*) from pg_locks',
        rows: countRows(await ask('select relid::regclass::text from pg_stat_user_tables')),
        'tables, kB': 'select pg_table_size(relid) / 1024 from pg_stat_user_tables',
        'indexes, kB': 'select pg_indexes_size(relid) / 1024 from pg_stat_user_tables',
      }),
    [Symbol.asyncDispose]: () => pool.end().then(() => server.stop()),
  };
}

async function onMysql(): Promise<Server> {
  const server = await isolated('mysql');
  const admin = await mysql.createConnection(server.url);
  await admin.query('create database shop');
  await admin.query('use shop');
  // MySQL would otherwise report sizes that are up to a day old.
  await admin.query('set @sizes = 1 /*!80000 , information_schema_stats_expiry = 0 */');
  const pool = mysql.createPool(new URL('/shop', server.url).href);
  const ask: Ask = async (text) => lastColumn((await admin.query<mysql.RowDataPacket[]>(text))[0]);
  const tables = `from information_schema.tables where table_schema = 'shop'`;
  return {
    version: server.version,
    db: pool,
    sample: async () =>
      sumsOf(ask, {
        'prepared statements': `show global status like 'Prepared_stmt_count'`,
        connections: `show global status like 'Threads_connected'`,
        locks: 'select trx_lock_structs from information_schema.innodb_trx',
        rows: countRows(await ask(`select table_name ${tables} and table_name <> 'outbox_key_lock'`)),
        'rows of key locks': countRows(['outbox_key_lock']),
        'tables, kB': `select data_length / 1024 ${tables}`,
        'indexes, kB': `select index_length / 1024 ${tables}`,
      }),
    [Symbol.asyncDispose]: () => Promise.all([pool.end(), admin.end()]).then(() => server.stop()),
  };
}

interface MongoStatus {
  readonly connections: { current: number };
  readonly transactions: { currentOpen: number };
  readonly metrics: { cursor: { open: { total: number } } };
  readonly logicalSessionRecordCache: { activeSessionsCount: number };
}

async function onMongodb(): Promise<Server> {
  // By default, an index keeps deleted entries for five minutes, and its file grows long after that even if the same documents
  // are only updated. A short history makes the sizes level off early, as the shop's short retention does for the rows.
  const settings = { setParameter: 'minSnapshotHistoryWindowInSeconds=5' };
  const server = await isolated('mongodb', { settings });
  const client = new MongoClient(server.url);
  const db = client.db('shop');
  return {
    version: server.version,
    // The shop passes transactions on without looking at them, so a session serves as well.
    db: mongoDatabase(db) as never,
    async sample() {
      const status = (await db.admin().serverStatus()) as MongoStatus;
      const keyLocks = await db.collection('quorate_outbox').countDocuments({ _id: { $type: 'number' } });
      const stats = await db.stats({ scale: 1_024 });
      return {
        connections: status.connections.current,
        // Only open transactions keep locks.
        locks: status.transactions.currentOpen,
        cursors: status.metrics.cursor.open.total,
        sessions: status.logicalSessionRecordCache.activeSessionsCount,
        rows: Number(stats['objects']) - keyLocks,
        'rows of key locks': keyLocks,
        'tables, kB': Number(stats['storageSize']),
        'indexes, kB': Number(stats['indexSize']),
      };
    },
    [Symbol.asyncDispose]: () => client.close().then(() => server.stop()),
  };
}
