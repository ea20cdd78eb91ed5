// The calls and the event between the services. Both ends take their types from here, and the receiver checks each message.
import { defineParticipant } from '@quorate/tcc-saga';
import { z } from 'zod';

/** Try: promise the lines to the order. Confirm: ship them. Cancel: promise them to somebody else. */
export const inventoryContract = defineParticipant('inventory', {
  input: z.object({ lines: z.array(z.object({ sku: z.string(), quantity: z.int().positive() })).min(1) }),
});

/** Try: freeze the amount (in cents). Confirm: take it. Cancel: give it back. */
export const paymentContract = defineParticipant('payment', {
  input: z.object({ account: z.string(), amount: z.int().positive() }),
});

/** The event that an order was confirmed. */
export const OrderConfirmed = z.object({
  id: z.string(),
  payload: z.object({ order: z.string(), email: z.string(), total: z.int() }),
});
export type OrderConfirmed = z.infer<typeof OrderConfirmed>;

/** The events that the order service publishes, by topic. */
export type Topics = Record<'order.confirmed', OrderConfirmed['payload']>;
