// Takes orders, and learns from the other services what became of them. Express with Prisma.
import { PrismaPg } from '@prisma/adapter-pg';
import express from 'express';
import { quorate } from 'quorate';
import { redisBroker } from 'quorate/brokers/redis';
import { prismaOn, prismaPool, prismaTransaction } from 'quorate/sql/prisma';
import { disconnect, env, pool, redis } from '../connections.js';
import { schemas } from '../schemas.js';
import { PrismaClient } from './generated/client.js';

const prisma = new PrismaClient({
  adapter: new PrismaPg(prismaPool(pool)),
  // The defaults of 2 s and 5 s fail requests on a busy machine.
  transactionOptions: { maxWait: 30_000, timeout: 30_000 },
});

const broker = redisBroker(redis);
const q = await quorate({
  db: pool,
  schema: 'quorate',
  service: 'orders',
  broker,
  schemas,
  publishes: ['order.placed'],
  events: { 'order.placed': ({ payload }) => console.log(`mail: we have received ${payload.id}`) },
  subscribes: {
    'stock.refused': (tx, { payload: { id } }) =>
      prismaOn(tx, prisma, (db) => db.order.update({ where: { id }, data: { status: 'sold out' } })),
    'invoice.sent': (tx, { payload: { id } }) =>
      prismaOn(tx, prisma, (db) => db.order.update({ where: { id }, data: { status: 'invoiced' } })),
  },
});

const app = express().use(express.json());
app.post('/orders', async (request, response) => {
  const order = schemas['order.placed'].parse(request.body);
  await prisma.$transaction(async (tx) => {
    await tx.order.create({ data: order });
    await q.outbox.publish(prismaTransaction(tx), { topic: 'order.placed', key: order.item, payload: order });
  });
  response.sendStatus(202);
});
app.get('/orders', async (_, response) => {
  response.json(await prisma.order.findMany({ select: { id: true, status: true }, orderBy: { id: 'asc' } }));
});
const server = app.listen(env.PORT, '127.0.0.1');

async function shutDown(): Promise<void> {
  await q.close();
  await broker.close();
  await disconnect();
}
process.once('SIGTERM', () => server.close(() => void shutDown()));
