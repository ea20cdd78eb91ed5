import { pgEvents } from '../changes/pg-events.js';

/** A `Client`, `PoolClient` or `Pool` of `pg`, as far as statements go. */
export interface PgQueryable {
  query(
    text: string,
    values?: unknown[],
  ): Promise<{ rows: unknown[]; rowCount: number | null; command: string }>;
}

/** A connection of `pg`. */
export interface PgClient extends PgQueryable {
  on(event: 'error', listen: (error: Error) => void): unknown;
  removeListener(event: 'error', listen: (error: Error) => void): unknown;
  end(): Promise<void>;
}

/** A connection that a pool lent. */
export interface PgPoolClient extends Omit<PgClient, 'end'> {
  release(broken?: Error | boolean): void;
}

/** A `Pool` of `pg`. */
export interface PgPool extends PgQueryable {
  readonly totalCount: number;
  connect(): Promise<PgPoolClient>;
  on?(event: 'error', listen: (error: Error) => void): unknown;
}

const watched = new WeakSet<PgPool>();

/**
 * Listens for errors of idle connections. A pool reports them by an event `error`, and one that nobody listens to ends the
 * process: without this, a restart of the server would end every service that uses it.
 */
export function watchPool(pool: PgPool): void {
  if (watched.has(pool)) return;
  watched.add(pool);
  pool.on?.('error', (error) => {
    pgEvents.connectionLost.publish({ error });
  });
}
