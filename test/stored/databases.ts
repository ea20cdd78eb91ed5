// Databases of each dialect behind one call.
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase } from '@quorate/testing';
import Sqlite from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import pg from 'pg';

export interface EmptyDatabase extends AsyncDisposable {
  readonly db: SqlDatabase<Dialect>;
}

/** An empty database, which is dropped on disposal. */
export async function emptyDatabase(dialect: Dialect): Promise<EmptyDatabase> {
  if (dialect === 'sqlite') {
    const client = new Sqlite(':memory:');
    return { db: sqliteDatabase(client), [Symbol.asyncDispose]: () => Promise.resolve(void client.close()) };
  }
  const fresh = await freshDatabase(dialect);
  const pool = dialect === 'postgres' ? new pg.Pool({ connectionString: fresh.url }) : createPool(fresh.url);
  return {
    db: pool instanceof pg.Pool ? pgDatabase(pool) : mysqlDatabase(pool),
    async [Symbol.asyncDispose]() {
      await pool.end();
      await fresh.drop();
    },
  };
}
