import { connectionOption, databaseOption, transactionOption } from '@quorate/sql/internal';
import { drizzle } from 'drizzle-orm/node-postgres';
import { Kysely, PostgresDialect } from 'kysely';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import { expect, test } from 'vitest';

// None of them connects before its first statement.
const pool = new pg.Pool();
const database = { dialect: 'postgres', query: () => {}, transaction: () => {}, session: () => {} };
const transaction = { dialect: 'mysql', query: () => {}, savepoint: () => {} };

test.each([
  [databaseOption, pool, 'pgDatabase(pool) of @quorate/sql/pg'],
  [connectionOption, pool, 'pgDatabase(pool) of @quorate/sql/pg'],
  [databaseOption, createPool({}), 'mysqlDatabase(pool) of @quorate/sql/mysql2'],
  [databaseOption, postgres(), 'postgresDatabase(sql) of @quorate/sql/postgres'],
  [transactionOption, new pg.Client(), 'pgTransaction(client) of @quorate/sql/pg'],
  [transactionOption, new Kysely({ dialect: new PostgresDialect({ pool }) }), 'kyselyTransaction(trx)'],
  [transactionOption, drizzle(pool), 'drizzleTransaction(tx)'],
  [transactionOption, postgres(), 'postgresTransaction(sql)'],
  [transactionOption, database, 'a transaction under way, as in db.transaction((tx) => ...)'],
  [
    databaseOption,
    undefined,
    'a SqlDatabase, such as pgDatabase(pool) or mysqlDatabase(pool), got undefined',
  ],
])('a client in the wrong place is refused with the adapter that it needs: %#', (check, given, advice) => {
  expect(() => check('db', given)).toThrow(advice);
});

test('a database and a transaction pass where they fit, and not in another dialect', () => {
  expect(databaseOption('db', database, 'postgres')).toBe(database);
  expect(transactionOption('tx', transaction)).toBe(transaction);
  expect(() => transactionOption('tx', transaction, 'postgres')).toThrow(
    'tx.dialect must be "postgres", got "mysql"',
  );
});
