import { InvalidOptionError } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { describeClient, hasMember, ormOf } from './client-kinds.js';

type PgClient = Parameters<typeof pgDatabase>[0];
type MysqlClient = Parameters<typeof mysqlDatabase>[0];
type SqliteClient = Parameters<typeof sqliteDatabase>[0];

/** A database of `quorate/sql`, a pool of `pg` or `mysql2`, or a database of `node:sqlite` or `better-sqlite3`. */
export type DatabaseClient = SqlDatabase<Dialect> | PgClient | MysqlClient | SqliteClient;

/** Chooses the adapter by what the client has. A single connection is refused: requests and relay would share its transaction. */
export function databaseOf(client: unknown): SqlDatabase<Dialect> {
  const has = (member: string): boolean => hasMember(client, member);
  if (has('dialect') && has('session') && has('query') && !has('select'))
    return client as SqlDatabase<Dialect>;
  if (has('totalCount')) return pgDatabase(client as PgClient);
  if (has('getConnection')) return mysqlDatabase(client as MysqlClient);
  if (has('createSession') || has('pragma')) return sqliteDatabase(client as SqliteClient);
  if (has('databaseName') || has('getClient') || has('startSession'))
    throw new InvalidOptionError(
      'db',
      'a client of MongoDB',
      'mongoDatabase(client.db(name)) of quorate/mongodb',
    );
  const orm = ormOf(client);
  if (orm !== undefined)
    throw new InvalidOptionError(
      'db',
      describeClient(client),
      `a pool of pg or mysql2 for the same database${orm === 'Drizzle' ? ', such as db.$client' : ''} ` +
        `(to publish in a transaction of ${orm}, wrap it with ${orm.toLowerCase()}Transaction)`,
    );
  throw new InvalidOptionError(
    'db',
    describeClient(client),
    'a pool of pg or mysql2, a database of node:sqlite or better-sqlite3, or a database of quorate/sql such as postgresDatabase(sql) or pgliteDatabase(pglite)',
  );
}
