import type { LockMode } from '../contract.js';

/** A claim as it lies in etcd, in the order in which it was made. */
export interface QueuedClaim {
  readonly owner: string;
  readonly mode: LockMode;
  readonly permits: number;
  readonly total: number;
  /** The revision that made it: its fence. */
  readonly revision: number;
}

/** The number of claims at the head of the queue that have the lock: every claim behind a waiting one waits too. */
export function holdersOf(claims: readonly QueuedClaim[]): number {
  let held = 0;
  let taken = 0;
  for (const { mode, permits, total } of claims) {
    const first = claims[0];
    if (held > 0 && (mode === 'exclusive' || first?.mode !== mode)) return held;
    if (mode === 'permits' && taken + permits > total) return held;
    taken += permits;
    held++;
  }
  return held;
}

/**
 * The claim that a waiting claim should watch: the nearest one before it that conflicts with it, so that one release
 * wakes few (the recipe of etcd and ZooKeeper). `undefined`: any of those before it.
 */
export function predecessorOf(claims: readonly QueuedClaim[], at: number): QueuedClaim | undefined {
  const mode = claims[at]?.mode;
  const before = claims.slice(0, at).reverse();
  if (mode === 'exclusive') return before[0];
  return before.find((claim) => claim.mode !== mode);
}

/**
 * Counts deletions for a claim that waits for permits behind other claims of permits. The returned function takes the owner of each
 * deleted claim, and tells whether the waiting claim should read the queue again: when enough permits are gone, or the claim itself.
 * If all waiters read at each release, n of them would read n³ claims in all. A deletion that is told twice counts once.
 */
export function permitCountdown(claims: readonly QueuedClaim[], at: number): (deleted: string) => boolean {
  const own = claims[at];
  const ahead = new Map(claims.slice(0, at).map(({ owner, permits }) => [owner, permits]));
  let lacking = (own?.permits ?? 0) - (own?.total ?? 0);
  for (const permits of ahead.values()) lacking += permits;
  return (deleted) => {
    const permits = ahead.get(deleted);
    if (permits === undefined) return deleted === own?.owner;
    ahead.delete(deleted);
    lacking -= permits;
    return lacking <= 0;
  };
}
