/** Clients that few test files need, and that take each process a quarter of a second to load. */
import { createRequire } from 'node:module';
import type * as ioredis from 'ioredis';
import type * as mysql2 from 'mysql2/promise';

const require = createRequire(import.meta.url);

export const loadIoredis = (): typeof ioredis => require('ioredis') as typeof ioredis;
export const loadMysql2 = (): typeof mysql2 => require('mysql2/promise') as typeof mysql2;
