// PostgreSQL at DATABASE_URL. Without that variable, PGlite keeps the data in this process until it ends.
import { PGlite } from '@electric-sql/pglite';
import { Pool } from 'pg';
import { migrate } from 'quorate/sql';
import { pgDatabase } from 'quorate/sql/pg';
import { pgliteDatabase } from 'quorate/sql/pglite';
import { TABLES } from './tables.ts';

const connectionString = process.env['DATABASE_URL'];

// Idle connections do not keep the process alive, so it ends when the web server and the worker have closed.
export const db = connectionString
  ? new Pool({ connectionString, allowExitOnIdle: true })
  : pgliteDatabase(await PGlite.create());

export async function createTables(): Promise<void> {
  const migrations = [{ id: 1, name: 'tables', sql: { postgres: TABLES } }];
  await migrate(db instanceof Pool ? pgDatabase(db) : db, { name: 'media', migrations });
}
