import express from 'express';
import mongoose from 'mongoose';
import { schedule } from 'node-cron';
import { config } from '../../config.ts';
import { chargeCard, sendMail, sendReport } from '../../providers.ts';
import { Invoice } from '../invoice.ts';

await mongoose.connect(config.mongoUrl);
await Invoice.init();
const app = express().use(express.json());

app.post('/invoices', async (request, response) => {
  const { customer, cents } = request.body as { customer: string; cents: number };
  const invoice = await Invoice.create({ customer, cents });
  await sendMail(customer, `Invoice ${invoice.id}: ${cents} cents`);
  response.status(201).json(invoice);
});

app.post('/invoices/:id/charge', async ({ params }, response) => {
  await charge(params.id);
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

const nightly = schedule(config.reportAt, reportOpenInvoices);
const server = app.listen(config.port);

async function close(): Promise<void> {
  await nightly.stop();
  await new Promise((closed) => server.close(closed));
  await mongoose.disconnect();
}
process.once('SIGTERM', () => void close());
