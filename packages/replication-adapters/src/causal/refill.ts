import type { Life } from '../history/supervisor.js';

/** How a pull from a member ended: at the end of its log, with the answer that its disk is new, or without an answer. */
export type PullOutcome = 'read' | 'new' | 'failed';

/**
 * Decides when a store that was emptied or set back has its content again. One member's log is not enough, because that
 * member may lag. So the node reads the log of every member that answers, and waits for those that have seen its store
 * further, however long they are away.
 */
export class Refill {
  readonly #outcomes = new Map<string, PullOutcome>();

  constructor(
    private readonly life: Life,
    private readonly others: readonly string[],
  ) {}

  /** Whether the store lacks changes that it had, and so may have keys that were deleted. */
  get isDue(): boolean {
    return this.life.log.lineage.behind === true && this.others.length > 0;
  }

  /** Notes how a pull ended. */
  note(member: string, outcome: PullOutcome): void {
    if (this.#outcomes.get(member) !== 'read') this.#outcomes.set(member, outcome);
  }

  /** Whether no member has more to give. */
  get isDone(): boolean {
    const { membership } = this.life;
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
