/** Counts the connections that a pool has lost or closed. After each of them, its server may have restarted. */
import type { PgPool } from '@quorate/sql/pg';

/** The count of one pool. */
export interface LostConnections {
  readonly count: number;
}

interface PoolEvents {
  on?(event: 'acquire', listen: (client: PoolEvents) => void): unknown;
  on?(event: 'error' | 'remove', listen: () => void): unknown;
}

const counts = new WeakMap<PgPool, LostConnections>();

/** Starts to count. A pool gets its listeners only once, however often this is called. */
export function lostConnectionsOf(pool: PgPool): LostConnections {
  const known = counts.get(pool);
  if (known !== undefined) return known;
  const lost = { count: 0 };
  counts.set(pool, lost);
  const note = (): void => {
    lost.count++;
  };
  const events = pool as unknown as PoolEvents;
  events.on?.('error', note);
  events.on?.('remove', note);
  // The pool itself learns of the loss of a lent connection only when it is given back.
  const watched = new WeakSet<PoolEvents>();
  events.on?.('acquire', (client) => {
    if (!watched.has(client)) client.on?.('error', note);
    watched.add(client);
  });
  return lost;
}
