import { fastify } from 'fastify';
import { Redis } from 'ioredis';
import { type Generated, Kysely, PostgresDialect } from 'kysely';
import { schedule } from 'node-cron';
import { Pool } from 'pg';
import { config } from '../../config.ts';
import { chargeCard, sendMail, sendReport } from '../../providers.ts';

interface InvoiceTable {
  id: Generated<number>;
  customer: string;
  cents: number;
  status: Generated<'open' | 'paid'>;
}

const pool = new Pool({ connectionString: config.databaseUrl });
const db = new Kysely<{ invoice: InvoiceTable }>({ dialect: new PostgresDialect({ pool }) });
const redis = new Redis(config.redisUrl);
const app = fastify({ logger: { level: 'error' } });

app.post<{ Body: { customer: string; cents: number } }>('/invoices', async ({ body }, reply) => {
  const invoice = await db.insertInto('invoice').values(body).returningAll().executeTakeFirstOrThrow();
  await sendMail(invoice.customer, `Invoice ${invoice.id}: ${invoice.cents} cents`);
  return reply.status(201).send(invoice);
});

app.post<{ Params: { id: number } }>('/invoices/:id/charge', async ({ params }) => {
  await charge(params.id);
  return { revenue: Number(await redis.get('revenue')) };
});

async function charge(id: number): Promise<void> {
  const invoices = db.selectFrom('invoice').where('id', '=', id);
  const { customer, cents, status } = await invoices.selectAll().executeTakeFirstOrThrow();
  if (status === 'paid') return;
  await chargeCard(customer, cents);
  await db.updateTable('invoice').set({ status: 'paid' }).where('id', '=', id).execute();
  await redis.incrby('revenue', cents);
}

async function reportOpenInvoices(): Promise<void> {
  const open = await db.selectFrom('invoice').where('status', '=', 'open').selectAll().execute();
  await sendReport(`${open.length} invoices are open`);
}

const nightly = schedule(config.reportAt, reportOpenInvoices);
await app.listen({ port: config.port });

async function close(): Promise<void> {
  await nightly.stop();
  await app.close();
  await db.destroy();
  await redis.quit();
  process.exit();
}
process.once('SIGTERM', () => void close());
