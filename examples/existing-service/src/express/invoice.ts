import mongoose from 'mongoose';

/** The invoices of the service. */
export const Invoice = mongoose.model(
  'Invoice',
  new mongoose.Schema({
    customer: { type: String, required: true },
    cents: { type: Number, required: true },
    status: { type: String, enum: ['open', 'paid'], default: 'open' },
  }),
);
