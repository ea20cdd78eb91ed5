// Two services for the drills of events: `orders` publishes numbered events, and `stock` writes each into its ledger.
import { expect, onTestFinished } from 'vitest';
import type { BrokerName } from '../../chaos/services/brokers.js';
import { ledgerIn } from './ledger.js';
import { brokerSite, database, replica, sql } from './servers.js';
import { TOMORROW_MS } from './traffic.js';

export const KEEPING = { relay: { keepPublishedMs: 86_400_000 } };
/** The wait that the manual asks for after a topic was paused. */
export const RELAYS_FOLLOW_MS = 10_000;

/** The events for tomorrow have numbers that no request has. */
const FIRST_DELAYED = 1_000_000;
export const isDelayed = ({ n }): boolean => n >= FIRST_DELAYED;

/** The event of request `n`. */
export function eventOf(n: number, topic = 'order.placed') {
  const key = `order-${n % 7}`;
  return { topic, key, payload: { key, n } };
}

export async function shop(broker: BrokerName, stockDatabase: () => Promise<string> = database) {
  const [site, ordersUrl, stockUrl] = [await brokerSite(broker), await database(), await stockDatabase()];
  const ledger = await ledgerIn(stockUrl);
  const record = (tx, { payload }) => ledger.record(tx, payload);
  /** The numbers of the events for tomorrow. */
  const delayed: number[] = [];
  const due = new Set<number>();

  /** Publishes events, and with each tenth request a copy of the first one that is due tomorrow. */
  const withTomorrow = (publish: (events: object) => Promise<unknown>) => async (events: object) => {
    const all = [events].flat();
    const [{ topic, payload }] = all;
    if (payload.n % 10 !== 0 || topic === 'cart.changed') return publish(events);
    const [key, n] = [`reminder-${payload.n}`, FIRST_DELAYED + Number(payload.n)];
    await publish([...all, { topic, key, payload: { ...payload, key, n }, delayMs: TOMORROW_MS }]);
    delayed.push(n);
  };

  return {
    ...{ site, ordersUrl, stockUrl, record, withTomorrow },
    ledger: {
      ...ledger,
      /** Also demands that no delayed event has come early. */
      async expectClean(accepted: readonly number[]): Promise<void> {
        await ledger.expectClean(accepted);
        expect((await ledger.effects()).filter((effect) => isDelayed(effect) && !due.has(effect.n))).toEqual(
          [],
        );
      },
    },
    /** Makes the delayed events due, and demands that each takes effect once. No request may be running. */
    expectTomorrow: async (): Promise<void> => {
      for (const n of delayed) due.add(n);
      await sql(ordersUrl, 'update outbox_scheduled set deliver_at = now()');
      await ledger.expectClean(delayed);
    },
    async orders(options: object = {}) {
      const one = await replica(ordersUrl, {
        site,
        service: 'orders',
        publishes: ['order.placed'],
        ...options,
      });
      return { ...one, publish: withTomorrow(one.publish) };
    },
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
