// The messages between the demo and the processes of the services.
import type { LogTask, Settings, Status, Stock } from '../src/stock.ts';

/** The first message to a process. */
export interface Start extends Settings {
  readonly clusterId: string;
  readonly secret: string;
  readonly databaseUrl: string;
  /** Whether customers come. */
  readonly selling: boolean;
}

export type Task = LogTask | 'replace';

/** From the demo to a service. */
export type Command =
  /** The addresses of the other services. Those that are missing cannot be reached. */
  | { readonly type: 'peers'; readonly peers: Readonly<Record<string, string>> }
  | { readonly type: Task }
  /** Ends the sales and, once the last customer has an answer, asks for every article as this service has it. */
  | { readonly type: 'count' };

/** From a service to the demo. */
export type Report =
  | { readonly type: 'listening'; readonly address: string }
  | { readonly type: 'status'; readonly status: Status }
  /** A customer was told that the order is placed. */
  | { readonly type: 'sold'; readonly order: string; readonly degraded: boolean }
  | { readonly type: 'sold out' }
  /** A customer was told that a piece is reserved, and will not pay: it is set aside, or the customer walks away. */
  | { readonly type: 'set aside' | 'abandoned'; readonly order: string; readonly degraded: boolean }
  /** A fail-over took these orders back, and the service was told. */
  | { readonly type: 'taken back'; readonly orders: readonly string[] }
  | { readonly type: 'task ended'; readonly failure?: string }
  | { readonly type: 'counted'; readonly stock: Stock };
