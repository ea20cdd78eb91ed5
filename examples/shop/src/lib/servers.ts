// Clients of the servers. The optional ones are loaded on demand, so that a service starts sooner.
import type { Backend } from '@quorate/config-and-naming';
import { postgresBackend } from '@quorate/config-and-naming/postgres';
import { redisBackend } from '@quorate/config-and-naming/redis';
import type { Broker } from '@quorate/outbox-and-event-sync';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import type { SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { pgliteDatabase } from '@quorate/sql/pglite';
import pg from 'pg';
import type { Topics } from './contracts.ts';

/** A pool of at most `max` connections to PostgreSQL, or to MariaDB for `mysql://`. `memory://` is PGlite. */
export async function openDatabase(
  url: string,
  max: number,
): Promise<AsyncDisposable & { readonly db: SqlDatabase }> {
  if (url === 'memory://') {
    const { PGlite } = await import('@electric-sql/pglite');
    const pglite = await PGlite.create();
    return { db: pgliteDatabase(pglite), [Symbol.asyncDispose]: () => pglite.close() };
  }
  if (url.startsWith('mysql:')) {
    const { createPool } = await import('mysql2/promise');
    const pool = createPool({ uri: url, connectionLimit: max, timezone: 'Z' });
    return { db: mysqlDatabase(pool), [Symbol.asyncDispose]: () => pool.end() };
  }
  const pool = new pg.Pool({ connectionString: url, max });
  // An idle connection that breaks is replaced by the pool; a caller that was using one gets the error itself.
  pool.on('error', () => {});
  return { db: pgDatabase(pool), [Symbol.asyncDispose]: () => pool.end() };
}

/** RabbitMQ and the group of the notification service on it, if `SHOP_AMQP_URL` is set. */
export async function openBroker(): Promise<{ broker: Broker<Topics>; group: string } | undefined> {
  const { SHOP_AMQP_URL: url, SHOP_PREFIX: prefix = 'shop' } = process.env;
  if (url === undefined) return undefined;
  const { connect } = await import('amqplib');
  return { broker: rabbitmqBroker(() => connect(url), { exchange: prefix }), group: prefix };
}

/** The number of messages that wait for a group in RabbitMQ. */
export async function backlogOf(group: string): Promise<number> {
  const { connect } = await import('amqplib');
  // The calls reject with the same errors.
  const connection = (await connect(process.env['SHOP_AMQP_URL'] ?? '')).on('error', () => {});
  try {
    const channel = (await connection.createChannel()).on('error', () => {});
    return (await channel.checkQueue(group)).messageCount;
  } finally {
    await connection.close();
  }
}

/** The backend of configuration and registry: Redis if `SHOP_REDIS_URL` is set, otherwise `db`. */
export async function openDirectory(
  db: SqlDatabase,
  { SHOP_REDIS_URL: url, SHOP_PREFIX: prefix }: NodeJS.ProcessEnv,
): Promise<Disposable & { readonly backend: Backend }> {
  if (url === undefined) return { backend: postgresBackend(db), [Symbol.dispose]: () => {} };
  const { Redis } = await import('ioredis');
  const redis = new Redis(url);
  return { backend: redisBackend(redis, { prefix }), [Symbol.dispose]: () => redis.disconnect() };
}
