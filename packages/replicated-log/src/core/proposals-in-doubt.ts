import type { Entry, Term } from '@quorate/durable-log';
import type { ProposalId } from '../contract.js';

/**
 * The proposals of this node that a leader of an earlier term may or may not have committed: those that this node
 * forwarded to it, and those that this node appended before it lost leadership.
 *
 * A proposal is appended in one term only, and every leader begins with an entry of its own term. Once an entry of a
 * later term is committed, proposals that were not committed before it never will be. So a write that is in flight when
 * the leader changes is settled as soon as the next leader commits anything.
 */
export class ProposalsInDoubt {
  /** Terms ascend in the order of insertion. */
  private readonly terms = new Map<ProposalId, Term>();

  /** Watches proposals that only the leader of `term` may append. Terms never go down from call to call. */
  watch(ids: Iterable<ProposalId>, term: Term): void {
    for (const id of ids) {
      // A proposal that was refused and proposed again moves to the end.
      this.terms.delete(id);
      this.terms.set(id, term);
    }
  }

  /** Removes proposals that the leader refused: their outcome is certain. */
  forget(ids: Iterable<ProposalId>): void {
    for (const id of ids) this.terms.delete(id);
  }

  /** Takes entries as they are committed, in order, and returns the proposals that certainly never will be. */
  committed(entries: readonly Entry[]): ProposalId[] {
    const superseded: ProposalId[] = [];
    for (const entry of entries) {
      if (this.terms.size === 0) break;
      if (entry.id !== undefined) this.terms.delete(entry.id);
      for (const [id, term] of this.terms) {
        if (term >= entry.term) break;
        this.terms.delete(id);
        superseded.push(id);
      }
    }
    return superseded;
  }

  /** Gives up, because a snapshot covers entries that this node never saw. Their outcome is unknown. */
  clear(): ProposalId[] {
    const ids = [...this.terms.keys()];
    this.terms.clear();
    return ids;
  }
}
