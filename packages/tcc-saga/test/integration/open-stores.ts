// Each kind of store, with the tables of this package.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { barrierSchema, type MemoryStore, memoryStore, tccSagaSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import { sagaDatabase } from './support.js';

export interface OpenStore {
  readonly db: SqlDatabase<Dialect> | MemoryStore;
  readonly close: () => Promise<unknown>;
}

/** How far the clock of the store in memory is ahead. */
export const memory = { aheadMs: 0 };
const memoryClock: Runtime = { ...systemRuntime, now: () => systemRuntime.now() + memory.aheadMs };

export const stores: Readonly<Record<string, () => Promise<OpenStore>>> = {
  memory: () =>
    Promise.resolve({ db: memoryStore({ runtime: memoryClock }), close: () => Promise.resolve() }),
  async postgres() {
    const database = await sagaDatabase();
    return { db: database.db, close: () => database.drop() };
  },
  async mysql() {
    const fresh = await freshDatabase('mysql');
    const pool = createPool({ uri: fresh.url });
    const db = mysqlDatabase(pool);
    for (const schema of [tccSagaSchema, barrierSchema]) await migrate(db, schema);
    return {
      db,
      close: async () => {
        await pool.end();
        await fresh.drop();
      },
    };
  },
  async sqlite() {
    const folder = await mkdtemp(join(tmpdir(), 'quorate-saga-'));
    const client = new Database(join(folder, 'saga.db'));
    client.exec('pragma journal_mode = wal');
    const db = sqliteDatabase(client);
    for (const schema of [tccSagaSchema, barrierSchema]) await migrate(db, schema);
    return {
      db,
      close: () => {
        client.close();
        return rm(folder, { recursive: true });
      },
    };
  },
};
