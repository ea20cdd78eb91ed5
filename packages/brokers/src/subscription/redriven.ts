import type { Delivery } from '../contract.js';

/** The header of a redriven message: the one group that it is meant for. */
export const REDRIVEN_HEADER = 'quorate-redriven-for';

/** The delivery as a group is to handle it; nothing if it was redriven for another group. */
export function forGroup(delivery: Delivery, group: string): Delivery | undefined {
  if (!(REDRIVEN_HEADER in delivery.record.headers)) return delivery;
  const { [REDRIVEN_HEADER]: meant, ...headers } = delivery.record.headers;
  return meant === group ? { ...delivery, record: { ...delivery.record, headers } } : undefined;
}
