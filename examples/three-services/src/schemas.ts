// The events, which all three services import.
import { z } from 'zod';

export const schemas = {
  'order.placed': z.object({ id: z.string(), item: z.string(), cents: z.int() }),
  'stock.reserved': z.object({ id: z.string(), cents: z.int() }),
  'stock.refused': z.object({ id: z.string() }),
  'invoice.sent': z.object({ id: z.string() }),
};

export type Events = { [Topic in keyof typeof schemas]: z.infer<(typeof schemas)[Topic]> };
