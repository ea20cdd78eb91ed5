// The clients of a service, for `quorate doctor --clients`. Those of Redis never connect.
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';

const { DATABASE_URL: connectionString, MYSQL_URL: uri } = process.env;
if (!connectionString || !uri) throw new Error('the test must name its servers');

export const bare = new pg.Pool({ connectionString });
export const cache = new Redis({ lazyConnect: true });
export const camel = postgres(connectionString, { transform: postgres.camel });
export const locks = new Redis({ lazyConnect: true, socketTimeout: 5_000 });
export const mysql = createPool({ uri, charset: 'latin1', nestTables: true });
export const pool = new pg.Pool({ connectionString, connectionTimeoutMillis: 20_000 });
export const port = 3_000;
export const renaming = postgres(connectionString, {
  transform: { column: { from: (name) => `c_${name}` } },
});
