import { GROUP_HEADER } from '@quorate/outbox/internal';
import type { Delivery } from '../contract.js';

/** The delivery as a group is to handle it; nothing if it was redriven or replayed for another group. */
export function forGroup(delivery: Delivery, group: string): Delivery | undefined {
  if (!(GROUP_HEADER in delivery.record.headers)) return delivery;
  const { [GROUP_HEADER]: meant, ...headers } = delivery.record.headers;
  return meant === group ? { ...delivery, record: { ...delivery.record, headers } } : undefined;
}
