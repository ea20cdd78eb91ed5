import { fastify } from 'fastify';
import { Redis } from 'ioredis';
import { type Generated, Kysely, PostgresDialect } from 'kysely';
import { Pool } from 'pg';
import { quorate } from 'quorate';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { config } from '../../config.ts';
import { chargeCard, sendMail, sendReport } from '../../providers.ts';
import { orders } from './orders.ts';

interface InvoiceTable {
  id: Generated<number>;
  customer: string;
  cents: number;
  status: Generated<'open' | 'paid'>;
}

interface Events {
  mail: { to: string; text: string };
}

const pool = new Pool({ connectionString: config.databaseUrl });
const db = new Kysely<{ invoice: InvoiceTable }>({ dialect: new PostgresDialect({ pool }) });
const redis = new Redis(config.redisUrl);
const app = fastify({ logger: { level: 'error' } });

const q = await quorate<Events>({
  db: pool,
  schema: 'invoices',
  events: {
    mail: {
      handle: ({ payload }) => sendMail(payload.to, payload.text),
      rateLimit: { limit: 5, perMs: 1_000 },
    },
  },
  jobs: { report: { cron: config.reportAt, timeZone: 'Europe/Berlin', run: reportOpenInvoices } },
});

app.post<{ Body: { customer: string; cents: number } }>('/invoices', async ({ body }, reply) => {
  const invoice = await db.transaction().execute(async (trx) => {
    const created = await trx.insertInto('invoice').values(body).returningAll().executeTakeFirstOrThrow();
    const text = `Invoice ${created.id}: ${created.cents} cents`;
    await q.outbox.publish(kyselyTransaction(trx), {
      topic: 'mail',
      payload: { to: created.customer, text },
    });
    return created;
  });
  return reply.status(201).send(invoice);
});

app.post<{ Params: { id: number } }>('/invoices/:id/charge', async ({ params }) => {
  await q.locks.using(`invoice/${params.id}`, () => charge(params.id));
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

await app.register(orders, { db, q });
await app.listen({ port: config.port });

async function close(): Promise<void> {
  await app.close();
  await q.close();
  await db.destroy();
  await redis.quit();
  process.exit();
}
process.once('SIGTERM', () => void close());
