// Reserves an item for each order, as long as there is one, and counts the demand. Hono with Drizzle.
import { serve } from '@hono/node-server';
import { and, eq, gt, sql } from 'drizzle-orm';
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';
import { Hono } from 'hono';
import type { Pool } from 'pg';
import { BranchRefused, quorate } from 'quorate';
import { redisBroker } from 'quorate/brokers/redis';
import { pgPoolOn } from 'quorate/sql/pg';
import { disconnect, env, pool, redis } from '../connections.ts';
import { reservations, schemas } from '../schemas.ts';

const stock = pgTable('stock', {
  item: text().primaryKey(),
  units: integer().notNull(),
  demand: integer().notNull(),
});

async function reserve(db: NodePgDatabase, item: string): Promise<boolean> {
  const { rowCount } = await db
    .update(stock)
    .set({ units: sql`${stock.units} - 1` })
    .where(and(eq(stock.item, item), gt(stock.units, 0)));
  return rowCount === 1;
}

async function increase(db: NodePgDatabase, item: string, column: 'units' | 'demand'): Promise<void> {
  await db
    .update(stock)
    .set({ [column]: sql`${stock[column]} + 1` })
    .where(eq(stock.item, item));
}

const broker = redisBroker(redis);
const q = await quorate({
  db: pool,
  schema: 'quorate',
  service: 'stock',
  broker,
  schemas,
  subscribes: {
    'order.placed': (tx, { payload }) => increase(drizzle(pgPoolOn<Pool>(tx)), payload.item, 'demand'),
  },
});
const served = q.participant(reservations, {
  secret: env.CALL_SECRET,
  async run(tx, { input }) {
    if (!(await reserve(drizzle(pgPoolOn<Pool>(tx)), input.item))) throw new BranchRefused('sold out');
  },
  compensate: (tx, { input }) => increase(drizzle(pgPoolOn<Pool>(tx)), input.item, 'units'),
});

const app = new Hono().get('/stock', async (c) => c.json(await drizzle(pool).select().from(stock)));
app.post('/stock', (c) => served.fetch(c.req.raw));
const server = serve({ fetch: app.fetch, port: env.PORT, hostname: '127.0.0.1' });

async function shutDown(): Promise<void> {
  await q.close();
  await broker.close();
  await disconnect();
}
process.once('SIGTERM', () => server.close(() => void shutDown()));
