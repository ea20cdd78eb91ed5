// What the runner and the replicas say to each other. Nothing here imports the product.

export type Database = 'postgres' | 'mysql' | 'mongodb';

/** `web` only serves requests, `worker` only handles events, sagas, tasks and jobs, and `both` does both. See `importer.ts` for the last. */
export type Role = 'web' | 'worker' | 'both' | 'importer';

export const ACCOUNTS = 20;
export const LOCKS = ['vault/north', 'vault/south'] as const;
export const ORDERS_PER_SECOND = 4;
export const PRINTERS = 2;
export const TICK_MS = 1_000;
export const PARTNER = { perSecond: 4, atOnce: 2, atOnceForBranch: 1 } as const;

export interface Settings {
  /** Unique for each process. */
  readonly name: string;
  readonly role: Role;
  readonly database: Database;
  readonly url: string;
  readonly seed: number;
  /** The orders that reach the two servers together in a second. */
  readonly orders: number;
  /** Whether a start that fails is tried again, as an orchestrator would do during an outage. */
  readonly retriesStart: boolean;
}

/** Facts that no fail-over can take back, because the runner keeps them. They become tables for the audit. */
export interface Witnessed {
  /** The transaction of an order has committed. */
  accepted: { order_id: string };
  /** A step of a saga began. */
  attempt: { order_id: string; step: string };
  /** A replica asked for a lock, and was sure of it from one time to another. */
  hold: { name: string; fence: number; asked_us: number; from_us: number; to_us: number };
  /** A job began an attempt at a tick. */
  tick_run: { job: string; tick_ms: number; attempt: number; from_us: number };
  /** A call of the partner, whose limits hold for all replicas together. */
  partner_call: { branch: number; from_us: number; to_us: number };
  /** An attempt of a task. */
  print_run: { task_id: string; printer: number; due_us: number; from_us: number; to_us: number };
  /** The end of one of the importer's tasks. */
  import_end: { name: string; status: string };
  /** One moment on the monotonic clock and on the true wall clock. */
  clock: { true_us: number; wall_ms: number };
  /** A row that the old primary had and the promoted standby lacked. */
  taken_back: { kind: string; id: string };
  /** The time from the standby's last contact to its promotion. */
  loss: { from_us: number; to_us: number };
}

export type Fact = { [Table in keyof Witnessed]: { table: Table; row: Witnessed[Table] } }[keyof Witnessed];

export type Note =
  | { readonly kind: 'ready' }
  | { readonly kind: 'resting' }
  | { readonly kind: 'dying' }
  | { readonly kind: 'health'; readonly text: string }
  | { readonly kind: 'warning'; readonly message: string }
  | ({ readonly kind: 'fact' } & Fact);

export type Command = { readonly kind: 'rest' } | { readonly kind: 'clock'; readonly offsetMs: number };

/** Microseconds on the machine's monotonic clock, which all processes share and no fault changes. */
export function trueTimeUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}
