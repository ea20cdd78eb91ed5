import type { RosterView } from '../core/roster.js';
import type { OpenStore } from '../history/supervisor.js';

/** How a pull from a member ended: at the end of its log, with the answer that its disk is new, or without an answer. */
export type PullOutcome = 'read' | 'new' | 'failed';

/**
 * Decides when a store that was emptied or set back has its content again. One member's log is not enough, because that
 * member may lag. So the node reads the log of every member that answers, and waits for those that have seen its store
 * further, however long they are away.
 */
export class CausalRefill {
  readonly #outcomes = new Map<string, PullOutcome>();
  /** For each member, the step at which the last pull began that came to the end of its log. */
  readonly #readAt = new Map<string, RosterView>();
  #progress = 0;

  constructor(private readonly open: OpenStore) {}

  private get others(): readonly string[] {
    return this.open.membership.roster.others;
  }

  /** Whether the store lacks changes that it had, and so may have keys that were deleted. */
  get isDue(): boolean {
    return this.open.log.lineage.behind === true && this.others.length > 0;
  }

  /** The members whose logs have not been read to the end. */
  get unread(): readonly string[] {
    return this.others.filter((id) => (this.#outcomes.get(id) ?? 'failed') === 'failed');
  }

  /** Notes how a pull ended. */
  note(member: string, outcome: PullOutcome): void {
    if (this.#outcomes.get(member) !== 'read') this.#outcomes.set(member, outcome);
  }

  /** How far the furthest log has been read, from 0 to 1. */
  get progress(): number {
    return this.#progress;
  }

  /** Notes the place in a member's log after a pull that began at a step of the members. */
  reached(member: string, roster: RosterView, after: number, last: number): void {
    if (after >= last) this.#readAt.set(member, roster);
    if (last > 0) this.#progress = Math.max(this.#progress, after / last);
  }

  /** Whether the log of every other node was read to its end since a step began. */
  hasReadAllIn(roster: RosterView): boolean {
    return roster.others.every((id) => this.#readAt.get(id) === roster);
  }

  /** Whether every member has answered, and given all that it has. */
  get isFinal(): boolean {
    return this.unread.length === 0;
  }

  /** Whether no member has more to give. */
  get isDone(): boolean {
    const { membership } = this.open;
    const outcomes = this.others.map((id) => this.#outcomes.get(id));
    if (!membership.isOpen) return false;
    if (!outcomes.includes('read')) return outcomes.every((outcome) => outcome === 'new');
    return this.others.every((id) => {
      const outcome = this.#outcomes.get(id);
      if (outcome === 'read' || outcome === 'new') return true;
      return !membership.hasSeenFurther(id) && (outcome === 'failed' || !membership.trusts(id));
    });
  }
}
