// Takes orders, and runs their checkout in the other services. Express with Prisma.
import { PrismaPg } from '@prisma/adapter-pg';
import express from 'express';
import { defineSaga, quorate } from 'quorate';
import { redisBroker } from 'quorate/brokers/redis';
import { prismaOn, prismaPool, prismaTransaction } from 'quorate/sql/prisma';
import { disconnect, env, pool, redis } from '../connections.ts';
import { type Events, invoices, reservations, schemas } from '../schemas.ts';
import { PrismaClient } from './generated/client.ts';

const prisma = new PrismaClient({
  adapter: new PrismaPg(prismaPool(pool)),
  // The defaults of 2 s and 5 s fail requests on a busy machine.
  transactionOptions: { maxWait: 30_000, timeout: 30_000 },
});

const setStatus = (tx: Parameters<typeof prismaOn>[0], id: string, status: string): Promise<unknown> =>
  prismaOn(tx, prisma, (db) => db.order.update({ where: { id }, data: { status } }));

const stock = reservations.at(process.env['STOCK_URL'] ?? '', { secret: env.CALL_SECRET });
const billing = invoices.at(process.env['BILLING_URL'] ?? '', { secret: env.CALL_SECRET });
const checkout = defineSaga(
  'checkout',
  async (s, { id, item, cents }: Events['order.placed']) => {
    await s.step('reserve', stock.step({ item }));
    await s.step('invoice', { run: billing.step({ id, cents }).run, pivot: true });
  },
  { onCompensated: (tx, { id }) => setStatus(tx, id, 'cancelled') },
);

const broker = redisBroker(redis);
const q = await quorate({
  db: pool,
  schema: 'quorate',
  service: 'orders',
  broker,
  schemas,
  publishes: ['order.placed'],
  events: { 'order.placed': ({ payload }) => console.log(`mail: we have received ${payload.id}`) },
  subscribes: { 'invoice.sent': (tx, { payload }) => setStatus(tx, payload.id, 'invoiced') },
  sagas: [checkout],
});

const app = express().use(express.json());
app.post('/orders', async (request, response) => {
  const order = schemas['order.placed'].parse(request.body);
  await prisma.$transaction(async (tx) => {
    await tx.order.create({ data: order });
    await q.outbox.publish(prismaTransaction(tx), { topic: 'order.placed', key: order.item, payload: order });
    await q.coordinator.begin(checkout, { tx: prismaTransaction(tx), id: order.id, input: order });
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
