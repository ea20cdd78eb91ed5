import type { QuorumParts } from './group.js';

/**
 * Tracks how far a store that lost writes has been refilled. An acknowledged write is on `w` owners, so `w - 1` others
 * have each lost one, and a comparison with all but `w - 2` of them finds it.
 */
export class Refill<T> {
  readonly #compared = new Set<string>();

  constructor(private readonly parts: QuorumParts<T>) {}

  get isNeeded(): boolean {
    return this.parts.log.lineage.behind === true;
  }

  /** Whether this node's copy of a key may count in a quorum. */
  isFilled(key: string): boolean {
    return !this.isNeeded || this.#hasEnoughOf(this.parts.owners(key));
  }

  /** Whether a member has yet to be compared with. */
  needs(member: string): boolean {
    return this.isNeeded && !this.#compared.has(member);
  }

  /** Notes a comparison that began after the loss, and found no key that could not be copied. */
  compared(member: string): void {
    this.#compared.add(member);
  }

  /** Ends the refill if it is done. */
  async finish(): Promise<void> {
    const { members, membership, log, n, r, w } = this.parts;
    // Where reads may be stale anyway, one member that has all keys is enough.
    const isOneEnough = r + w <= n && n === members.length;
    const hasOne = [...this.#compared].some((id) => membership.cardOf(id)?.lineage.behind !== true);
    if (!this.#hasEnoughOf(members) && !(isOneEnough && hasOne)) return;
    this.#compared.clear();
    await log.caughtUp();
  }

  #hasEnoughOf(nodes: readonly string[]): boolean {
    const { transport, w } = this.parts;
    const missing = nodes.filter((id) => id !== transport.self && !this.#compared.has(id));
    return missing.length <= Math.max(0, w - 2);
  }
}
