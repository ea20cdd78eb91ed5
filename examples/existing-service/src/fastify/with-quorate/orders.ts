import type { FastifyPluginAsync, FastifyRequest } from 'fastify';
import type { Generated, Kysely, Transaction } from 'kysely';
import type { Quorate } from 'quorate';
import {
  createIdempotency,
  createWebhookSecret,
  receiveWebhooks,
  type TransactionRunner,
} from 'quorate/http';
import { fastifyHandler, keepRawBodies } from 'quorate/http/fastify';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { config } from '../../config.ts';

interface Tables {
  invoice: { id: Generated<number>; customer: string; cents: number; status: Generated<'open' | 'paid'> };
}

interface Parts {
  db: Kysely<Tables>;
  q: Quorate<{ mail: { to: string; text: string } }>;
}

/** The gateway in front of the service has authenticated the customer. */
type OrderRequest = FastifyRequest<{ Body: { cents: number }; Headers: { 'x-customer': string } }>;

/** Routes whose callers repeat themselves: orders of clients, and webhooks of the payment provider. */
export const orders: FastifyPluginAsync<Parts> = async (app, { db, q }) => {
  const transaction: TransactionRunner<Transaction<Tables>> = (work) =>
    db.transaction().execute((trx) => work(kyselyTransaction(trx), trx));

  const idempotency = createIdempotency({ transaction, schema: 'invoices' });
  const takeOrder = (request: Request, { body, headers }: OrderRequest): Promise<Response> =>
    idempotency.run(request, { scope: headers['x-customer'] }, async (trx) => {
      const values = { customer: headers['x-customer'], cents: body.cents };
      const invoice = await trx.insertInto('invoice').values(values).returningAll().executeTakeFirstOrThrow();
      return Response.json(invoice, { status: 201 });
    });
  app.post('/orders', fastifyHandler(takeOrder));

  const takePayment = receiveWebhooks<{ data: { invoice: number } }, Transaction<Tables>>({
    transaction,
    inbox: q.inbox('payments'),
    secret: config.webhookSecret ?? createWebhookSecret(),
    async handle(trx, { payload }) {
      const invoice = trx.updateTable('invoice').where('id', '=', payload.data.invoice);
      const { id, customer } = await invoice.set({ status: 'paid' }).returningAll().executeTakeFirstOrThrow();
      const receipt = { to: customer, text: `Invoice ${id} is paid` };
      await q.outbox.publish(kyselyTransaction(trx), { topic: 'mail', payload: receipt });
    },
  });
  await app.register((webhooks, _, done) => {
    keepRawBodies(webhooks);
    webhooks.post('/webhooks/payments', fastifyHandler(takePayment));
    done();
  });
};
