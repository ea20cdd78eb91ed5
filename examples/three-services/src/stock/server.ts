// Reserves an item for each order, as long as there is one. Hono with Drizzle.
import { serve } from '@hono/node-server';
import { and, eq, gt, sql } from 'drizzle-orm';
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';
import { Hono } from 'hono';
import type { Pool } from 'pg';
import { quorate } from 'quorate';
import { redisBroker } from 'quorate/brokers/redis';
import { pgPoolOn } from 'quorate/sql/pg';
import { disconnect, env, pool, redis } from '../connections.js';
import { schemas } from '../schemas.js';

const stock = pgTable('stock', { item: text().primaryKey(), units: integer().notNull() });

async function reserve(db: NodePgDatabase, item: string): Promise<boolean> {
  const { rowCount } = await db
    .update(stock)
    .set({ units: sql`${stock.units} - 1` })
    .where(and(eq(stock.item, item), gt(stock.units, 0)));
  return rowCount === 1;
}

const broker = redisBroker(redis);
const q = await quorate({
  db: pool,
  schema: 'quorate',
  service: 'stock',
  broker,
  schemas,
  publishes: ['stock.reserved', 'stock.refused'],
  subscribes: {
    async 'order.placed'(tx, { payload: { id, item, cents } }) {
      if (await reserve(drizzle(pgPoolOn<Pool>(tx)), item))
        await q.outbox.publish(tx, { topic: 'stock.reserved', payload: { id, cents } });
      else await q.outbox.publish(tx, { topic: 'stock.refused', payload: { id } });
    },
  },
});

const app = new Hono().get('/stock', async (c) => c.json(await drizzle(pool).select().from(stock)));
const server = serve({ fetch: app.fetch, port: env.PORT, hostname: '127.0.0.1' });

async function shutDown(): Promise<void> {
  await q.close();
  await broker.close();
  await disconnect();
}
process.once('SIGTERM', () => server.close(() => void shutDown()));
