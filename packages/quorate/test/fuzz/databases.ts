// An empty database of each kind, and all of its content as text.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { freshDatabase } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import type { QuorateOptions } from 'quorate';
import { mongoDatabase } from 'quorate/mongodb';
import { sqliteDatabase } from 'quorate/sql/sqlite';

export const KINDS = ['postgres', 'mysql', 'sqlite', 'mongodb'] as const;
export type Kind = (typeof KINDS)[number];

export interface Database extends AsyncDisposable {
  readonly url: string;
  /** The options of `quorate()`. A session of MongoDB takes the place of a transaction. */
  readonly options: Pick<QuorateOptions, 'db' | 'schema'>;
  /** The tables or collections in which a text occurs. */
  tablesWith(text: string): Promise<string[]>;
}

export async function openDatabase(kind: Kind): Promise<Database> {
  if (kind === 'sqlite') {
    const folder = mkdtempSync(join(tmpdir(), 'quorate-erasure-'));
    const path = join(folder, 'service.db');
    // Tests run commands in this process, where a second driver would break the locks on the file.
    const file = new DatabaseSync(path);
    file.exec('pragma journal_mode = wal; pragma synchronous = off');
    return database(
      `sqlite:${path}`,
      { db: sqliteDatabase(file) },
      {
        tables: () =>
          file
            .prepare(`select name from sqlite_master where type = 'table'`)
            .all()
            .map(({ name }) => String(name)),
        rows: (table) => file.prepare(`select * from ${table}`).all(),
        close() {
          file.close();
          rmSync(folder, { recursive: true });
        },
      },
    );
  }
  const fresh = await freshDatabase(kind);
  if (kind === 'mongodb') {
    const client = await new MongoClient(fresh.url).connect();
    return database(
      fresh.url,
      { db: mongoDatabase(client.db(), { timeoutMs: 50_000 }) as never },
      {
        tables: async () => (await client.db().collections()).map(({ collectionName }) => collectionName),
        rows: (table) => client.db().collection(table).find().toArray(),
        close: () => client.close().then(() => fresh.drop()),
      },
    );
  }
  const pool = kind === 'mysql' ? createPool(fresh.url) : new pg.Pool({ connectionString: fresh.url });
  const query = async (text: string): Promise<object[]> =>
    pool instanceof pg.Pool
      ? (await pool.query<object>(text)).rows
      : ((await pool.query(text))[0] as object[]);
  const tables =
    kind === 'mysql' ? 'show tables' : `select 'shop.' || tablename from pg_tables where schemaname = 'shop'`;
  return database(
    fresh.url,
    { db: pool, schema: 'shop' },
    {
      tables: async () => (await query(tables)).map((row) => String(Object.values(row)[0])),
      rows: (table) => query(`select * from ${table}`),
      close: () => pool.end().then(() => fresh.drop()),
    },
  );
}

interface Reader {
  tables(): string[] | Promise<string[]>;
  rows(table: string): unknown[] | Promise<unknown[]>;
  close(): unknown;
}

function database(url: string, options: Database['options'], reader: Reader): Database {
  const bytesAsText = (_: string, value: { type?: string; data: number[] } | null): unknown =>
    value?.type === 'Buffer' ? Buffer.from(value.data).toString() : value;
  return {
    url,
    options,
    async tablesWith(text) {
      const found: string[] = [];
      for (const table of await reader.tables())
        if (JSON.stringify(await reader.rows(table), bytesAsText).includes(text)) found.push(table);
      return found;
    },
    async [Symbol.asyncDispose]() {
      await reader.close();
    },
  };
}
