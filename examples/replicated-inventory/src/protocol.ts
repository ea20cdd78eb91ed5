/** The remaining stock of an article, and its orders. One value, so that both change together or not at all. */
export interface Article {
  readonly left: number;
  readonly orders: readonly string[];
}

/** The books of one service. */
export interface Stock {
  /** Why the service cannot count, if so. */
  readonly failure?: string;
  /** Every article by its name. */
  readonly articles: Readonly<Record<string, Article>>;
  /** The orders that have a reservation, and how many of those are about to expire. */
  readonly reserved: readonly string[];
  readonly expiring: number;
}

/** A piece in the basket of a customer who only looks around is reserved for this long. */
export const BASKET_MS = 1_000;
/** A piece that is ordered or set aside stays reserved for longer than the demo runs. */
export const ORDER_MS = 86_400_000;
/** The deadline of each call. Only a service that cannot reach the others waits that long. */
export const CALL = { timeoutMs: 30_000 };
/** The last service replaces the one before it. */
export const SERVICES = ['stock-1', 'stock-2', 'stock-3', 'stock-4'];

export const ARTICLES = ['apples', 'pears', 'plums'];
export const STOCK = 6_000;
/** Customers that buy at each service at the same time. */
export const CUSTOMERS = 4;

/** How the stock is replicated. The first three have one primary, and say when it confirms an order. */
export const MODES = [
  'async',
  'semi-sync',
  'sync',
  'quorum',
  'multi-primary',
  'causal',
  'consensus',
] as const;
export type Mode = (typeof MODES)[number];

/** The settings that a service receives when it starts. */
export interface Settings {
  readonly self: string;
  /** The services that began the group. One that is not among them waits to be added. */
  readonly members: readonly string[];
  readonly clusterId: string;
  readonly secret: string;
  readonly databaseUrl: string;
  /** The folder for backups, and for the logs of the mode consensus. */
  readonly folder: string;
  readonly mode: Mode;
  /** Whether customers come. */
  readonly selling: boolean;
}

export interface Status {
  /** A peer takes orders like every other service. */
  readonly role: 'primary' | 'replica' | 'peer';
  /** The last entry of its log; of a peer the number of orders that it has. */
  readonly seq: number;
  /** How many reservations it lists. */
  readonly reservations: number;
}

/** In the mode consensus, only a service reaches the data, so it does this work itself. */
export type LogTask = 'back up' | 'restore';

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
