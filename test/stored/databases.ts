// Databases of each dialect behind one call.
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import Sqlite from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import pg from 'pg';

/** With `none`, pg returns every value as text, mysql2 its wide numbers, times and JSON, and SQLite integers as bigints. */
export type Parsers = 'default' | 'none';

const MYSQL_AS_TEXT = {
  supportBigNumbers: true,
  bigNumberStrings: true,
  dateStrings: true,
  jsonStrings: true,
};

export interface EmptyDatabase extends AsyncDisposable {
  readonly db: SqlDatabase<Dialect>;
}

/** An empty database, which is dropped on disposal. */
export async function emptyDatabase(dialect: Dialect, parsers: Parsers = 'default'): Promise<EmptyDatabase> {
  if (dialect === 'sqlite') {
    // The first release, whose golden data is written through this file, has no such module.
    const { sqliteDatabase } = await import('@quorate/sql/sqlite');
    const client = new Sqlite(':memory:').defaultSafeIntegers(parsers === 'none');
    return { db: sqliteDatabase(client), [Symbol.asyncDispose]: () => Promise.resolve(void client.close()) };
  }
  const fresh = await freshDatabase(dialect);
  const types = parsers === 'none' ? { getTypeParser: () => String } : pg.types;
  const pool =
    dialect === 'postgres'
      ? new pg.Pool({ connectionString: fresh.url, types })
      : createPool({ uri: fresh.url, ...(parsers === 'none' && MYSQL_AS_TEXT) });
  return {
    db: pool instanceof pg.Pool ? pgDatabase(pool) : mysqlDatabase(pool),
    async [Symbol.asyncDispose]() {
      await pool.end();
      await fresh.drop();
    },
  };
}
