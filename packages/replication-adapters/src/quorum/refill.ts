import { awaitsPlacement } from '../core/lineage.js';
import type { QuorumParts } from './group.js';

/**
 * Tracks how far a store that lost writes has been refilled. An acknowledged write is on `w` owners, so `w - 1` others
 * have each lost one, and a comparison with all but `w - 2` of them finds it.
 */
export class QuorumRefill<T> {
  readonly #compared = new Set<string>();
  #progress = 0;

  constructor(private readonly parts: QuorumParts<T>) {}

  get isNeeded(): boolean {
    return this.parts.log.lineage.behind === true;
  }

  /** Whether a member may still have writes that this store lost. */
  get isOpen(): boolean {
    return this.isNeeded || this.parts.log.lineage.provisional === true;
  }

  /** How far the furthest comparison has come, from 0 to 1; undefined if the store is complete. */
  get progress(): number | undefined {
    return this.isNeeded ? this.#progress : undefined;
  }

  /** The members that still have something to give; undefined if the store is complete. */
  get sources(): readonly string[] | undefined {
    const { log, membership } = this.parts;
    if (!this.isNeeded) return undefined;
    return membership.roster.others.filter((id) => this.needs(id) || awaitsPlacement(log.lineage));
  }

  /** Notes which share of the keys a comparison has passed. */
  passed(share: number): void {
    if (this.isNeeded) this.#progress = Math.max(this.#progress, share);
  }

  /** Whether this node's copy of a key may count in a quorum. */
  isFilled(key: string): boolean {
    if (!this.isNeeded) return true;
    return !awaitsPlacement(this.parts.log.lineage) && this.#hasEnoughOf(this.parts.owners(key));
  }

  /** Whether a member has yet to be compared with. */
  needs(member: string): boolean {
    return this.isOpen && !this.#compared.has(member);
  }

  /** Notes a comparison that began after the loss, and found no key that could not be copied. */
  compared(member: string): void {
    this.#compared.add(member);
  }

  /** Ends the refill if it is done. */
  async finish(): Promise<void> {
    const { membership, log, layout } = this.parts;
    if (awaitsPlacement(log.lineage)) return;
    // Where reads may be stale anyway, one member that has all keys is enough.
    const isOneEnough = layout.isStale && layout.isFull;
    const hasOne = [...this.#compared].some((id) => membership.handshakeOf(id)?.lineage.behind !== true);
    const isFinal = this.#hasEnoughOf(layout.roster.active);
    if (!isFinal && !(isOneEnough && hasOne)) return;
    if (isFinal) this.#compared.clear();
    this.#progress = 0;
    await log.caughtUp(isFinal);
  }

  #hasEnoughOf(nodes: readonly string[]): boolean {
    const { transport, layout } = this.parts;
    const w = Math.min(...layout.sets.map((set) => set.w));
    const missing = nodes.filter((id) => id !== transport.self && !this.#compared.has(id));
    return missing.length <= Math.max(0, w - 2 - (layout.roster.change?.absent.length ?? 0));
  }
}
