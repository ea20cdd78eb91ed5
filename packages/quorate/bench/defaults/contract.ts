/** The parts of a service that each library supplies, and what the benchmark supplies to it. */
import type { Pool } from 'pg';

/** The payload of an event, of about 200 bytes. */
export interface Placed {
  readonly id: string;
  readonly note: string;
}

/** What a library gets from the service around it. */
export interface Site {
  readonly url: string;
  /** The service's own pool, with the defaults of `pg`. */
  readonly pool: Pool;
  /** Loads a peer. */
  readonly load: (name: string) => unknown;
  /** The handler of events, or `undefined` in a process that only publishes. */
  readonly handle: ((event: Placed) => void) | undefined;
  /** The body of each saga step. It returns `step`. */
  readonly runStep: (id: string, step: number) => Promise<number>;
  /** Fails the benchmark. */
  readonly fail: (error: unknown) => void;
}

/** An open transaction of the service. */
export interface Transaction {
  query(text: string, values: unknown[]): Promise<unknown>;
  publish(events: readonly Placed[]): Promise<unknown>;
}

export interface Events {
  transaction(work: (tx: Transaction) => Promise<void>): Promise<void>;
  /** Counts the events that the database does not yet record as handled. */
  unfinished(): Promise<number>;
}

export interface Sagas {
  /** Begins a saga of {@link STEPS} with this id, and returns its result: the sum of the steps' results. */
  run(id: string): Promise<unknown>;
  /** Counts the sagas that the database records as completed. */
  completed(): Promise<number>;
}

/** A started library, with the parts that it has. */
export interface Contender {
  readonly events?: Events;
  readonly sagas?: Sagas;
  /** Takes a free lock and releases it. Throws unless both happened. */
  readonly lock?: () => Promise<void>;
}

export const STEPS = [1, 2, 3] as const;

/** Counts the rows of `from`, which may end in a condition. */
export async function countRows(pool: Pool, from: string): Promise<number> {
  const { rows } = await pool.query<{ count: string }>(`select count(*) from ${from}`);
  return Number(rows[0]?.count);
}
