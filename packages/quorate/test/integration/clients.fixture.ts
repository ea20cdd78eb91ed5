// The clients of a service, for `quorate doctor --clients`. None of them connects.
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import pg from 'pg';

export const bare = new pg.Pool();
export const cache = new Redis({ lazyConnect: true });
export const locks = new Redis({ lazyConnect: true, socketTimeout: 5_000 });
export const mysql = createPool({});
export const pool = new pg.Pool({ connectionTimeoutMillis: 20_000 });
export const port = 3_000;
