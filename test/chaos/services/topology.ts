// The three services, their tables, and what the harness and their processes tell each other.
import type { BrokerName } from './brokers.js';
import type { Wiring } from './checkout/plan.js';

export const SERVICES = ['orders', 'stock', 'billing'] as const;
export type ServiceName = (typeof SERVICES)[number];

/** Each service publishes one topic, in the transaction of each event of the topic that it `answers`. */
export const TOPOLOGY: Readonly<
  Record<
    ServiceName,
    { readonly publishes: string; readonly subscribes: readonly string[]; readonly answers?: string }
  >
> = {
  orders: { publishes: 'order.placed', subscribes: ['invoice.sent'] },
  stock: { publishes: 'stock.reserved', subscribes: ['order.placed'], answers: 'order.placed' },
  billing: {
    publishes: 'invoice.sent',
    subscribes: ['order.placed', 'stock.reserved'],
    answers: 'stock.reserved',
  },
};

/** The events of a key are numbered from 1 in the order of their commits. No constraint hides a second effect. */
export const TABLES = `
  create table sent (key text primary key, n int not null);
  create table effect (seq serial, topic text not null, key text not null, n int not null);
  create table mail (key text not null, n int not null)`;

export interface Settings extends Wiring {
  readonly service: ServiceName;
  readonly databaseUrl: string;
  readonly broker: BrokerName;
  readonly brokerUrl: string;
  readonly seed: number;
}

/** The orders that a process of `orders` places in a second. It places none until it is told. */
export interface Command {
  readonly orders: number;
}

export type Note =
  | { readonly kind: 'status'; readonly health: string; readonly isPlacing: boolean }
  | { readonly kind: 'warning'; readonly message: string };
