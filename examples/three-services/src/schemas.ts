// The events and the participants, which all three services import.
import { defineParticipant } from 'quorate';
import { z } from 'zod';

const order = z.object({ id: z.string(), item: z.string(), cents: z.int() });

export const schemas = { 'order.placed': order, 'invoice.sent': order.pick({ id: true }) };
export const reservations = defineParticipant('reservations', { input: order.pick({ item: true }) });
export const invoices = defineParticipant('invoices', { input: order.pick({ id: true, cents: true }) });

export type Events = { [Topic in keyof typeof schemas]: z.infer<(typeof schemas)[Topic]> };
