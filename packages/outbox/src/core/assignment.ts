/** The partitions and the other relays, as one relay sees them. */
export interface LeaseView {
  readonly self: string;
  /** The other relays that are alive. */
  readonly others: readonly string[];
  /** The number of partitions. */
  readonly partitions: number;
  /** The partitions that this relay holds. */
  readonly held: readonly number[];
  /** The number of partitions that nobody holds. */
  readonly free: number;
}

/** The steps of a relay towards its fair share. */
export interface LeasePlan {
  /** The number of free partitions to take. */
  readonly acquire: number;
  /** Partitions to give up, once nothing of them is in flight. */
  readonly release: readonly number[];
}

/**
 * A relay's share of the partitions. Relays that see the same relays alive compute shares that differ by at most one
 * and add up to all partitions. The remainder goes to those that come first by name.
 */
export function fairShare(self: string, others: readonly string[], partitions: number): number {
  const alive = 1 + others.length;
  const rank = others.filter((other) => other < self).length;
  return Math.floor(partitions / alive) + (rank < partitions % alive ? 1 : 0);
}

/**
 * Takes free partitions up to the fair share, and gives up those above it. Relays that disagree about who is alive may
 * take too few for a while, but never take the same partition: the leases decide that.
 */
export function planLeases(view: LeaseView): LeasePlan {
  const share = fairShare(view.self, view.others, view.partitions);
  const held = [...view.held].sort((a, b) => a - b);
  return { acquire: Math.max(0, Math.min(share - held.length, view.free)), release: held.slice(share) };
}
