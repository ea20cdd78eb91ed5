// Two services for the drills of events: `orders` publishes numbered events, and `stock` writes each into its ledger.
import { onTestFinished } from 'vitest';
import type { BrokerName } from '../../chaos/services/brokers.js';
import { ledgerIn } from './ledger.js';
import { brokerSite, database, replica } from './servers.js';

export const KEEPING = { relay: { keepPublishedMs: 86_400_000 } };
/** The wait that the manual asks for after a topic was paused. */
export const RELAYS_FOLLOW_MS = 10_000;

/** The event of request `n`. */
export function eventOf(n: number, topic = 'order.placed') {
  const key = `order-${n % 7}`;
  return { topic, key, payload: { key, n } };
}

export async function shop(broker: BrokerName) {
  const [site, ordersUrl, stockUrl] = [await brokerSite(broker), await database(), await database()];
  const ledger = await ledgerIn(stockUrl);
  const record = (tx, { payload }) => ledger.record(tx, payload);
  return {
    ...{ site, ordersUrl, stockUrl, ledger, record },
    orders: (options: object = {}) =>
      replica(ordersUrl, { site, service: 'orders', publishes: ['order.placed'], ...options }),
    stock: (options: object = {}) =>
      replica(stockUrl, { site, service: 'stock', subscribes: { 'order.placed': record }, ...options }),
  };
}

export type Shop = Awaited<ReturnType<typeof shop>>;

/** The rows of a table that a command has printed, without its head. */
export function rowsOf(output: string): string[] {
  return output.split('\n').slice(1).filter(Boolean);
}

/** The texts of the process's warnings from now on, which a command prints on standard error. */
export function warnings(): string[] {
  const texts: string[] = [];
  const note = (warning: Error & { code?: string }) => texts.push(`${warning.code}: ${warning.message}`);
  process.on('warning', note);
  onTestFinished(() => void process.off('warning', note));
  return texts;
}
