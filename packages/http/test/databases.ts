import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import { idempotencySchema } from '../src/index.js';

export const DIALECTS = ['postgres', 'mysql', 'sqlite'] as const;

export interface TestDatabase extends AsyncDisposable {
  readonly db: SqlDatabase<Dialect>;
  readonly url: string;
}

/** A pool for the server at `url`. */
export function connect(dialect: 'postgres' | 'mysql', url: string): TestDatabase {
  if (dialect === 'mysql') {
    const pool = createPool({ uri: url });
    return { db: mysqlDatabase(pool), url, [Symbol.asyncDispose]: () => pool.end() };
  }
  const pool = new Pool({ connectionString: url }).on('error', () => undefined);
  return { db: pgDatabase(pool), url, [Symbol.asyncDispose]: () => pool.end() };
}

/** A new database with the table of keys, and a table `effect` for the writes of handlers. */
export async function openDatabase(dialect: Dialect): Promise<TestDatabase> {
  const opened = await openEmpty(dialect);
  await migrate(opened.db, idempotencySchema);
  await opened.db.query('create table effect (name varchar(100) not null)');
  return opened;
}

async function openEmpty(dialect: Dialect): Promise<TestDatabase> {
  if (dialect === 'sqlite') {
    const client = new Database(':memory:');
    const close = (): Promise<void> => Promise.resolve(void client.close());
    return { db: sqliteDatabase(client), url: '', [Symbol.asyncDispose]: close };
  }
  const fresh = await freshDatabase(dialect);
  const pool = connect(dialect, fresh.url);
  return {
    ...pool,
    async [Symbol.asyncDispose]() {
      await pool[Symbol.asyncDispose]();
      await fresh.drop();
    },
  };
}

/** The names in the table `effect`, sorted. */
export async function effects(db: SqlDatabase<Dialect>): Promise<string[]> {
  return (await db.query<{ name: string }>('select name from effect')).rows.map(({ name }) => name).sort();
}
