import express from 'express';
import mongoose from 'mongoose';
import { quorate } from 'quorate';
import { mongoDatabase } from 'quorate/mongodb';
import { config } from '../../config.ts';
import { chargeCard, sendMail, sendReport } from '../../providers.ts';
import { Invoice } from '../invoice.ts';

await mongoose.connect(config.mongoUrl);
await Invoice.init();
const app = express().use(express.json());

const q = await quorate<{ mail: { to: string; text: string } }>({
  db: mongoDatabase(mongoose.connection),
  events: {
    mail: {
      handle: ({ payload }) => sendMail(payload.to, payload.text),
      rateLimit: { limit: 5, perMs: 1_000 },
    },
  },
  jobs: { report: { cron: config.reportAt, timeZone: 'Europe/Berlin', run: reportOpenInvoices } },
});

app.post('/invoices', async (request, response) => {
  const { customer, cents } = request.body as { customer: string; cents: number };
  const invoice = await mongoose.connection.transaction(async (session) => {
    const created = await new Invoice({ customer, cents }).save({ session });
    const text = `Invoice ${created.id}: ${cents} cents`;
    await q.outbox.publish(session, { topic: 'mail', payload: { to: customer, text } });
    return created;
  });
  response.status(201).json(invoice);
});

app.post('/invoices/:id/charge', async ({ params }, response) => {
  await q.locks.using(`invoice/${params.id}`, () => charge(params.id));
  response.sendStatus(204);
});

async function charge(id: string): Promise<void> {
  const { customer, cents, status } = await Invoice.findById(id).orFail();
  if (status === 'paid') return;
  await chargeCard(customer, cents);
  await Invoice.updateOne({ _id: id }, { status: 'paid' });
}

async function reportOpenInvoices(): Promise<void> {
  await sendReport(`${await Invoice.countDocuments({ status: 'open' })} invoices are open`);
}

const server = app.listen(config.port);

async function close(): Promise<void> {
  await new Promise((closed) => server.close(closed));
  await q.close();
  await mongoose.disconnect();
}
process.once('SIGTERM', () => void close());
