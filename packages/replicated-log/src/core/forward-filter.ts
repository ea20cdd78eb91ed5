import type { Term } from '@quorate/durable-log';
import type { NodeId } from '@quorate/transport';

/** The number of forwarded messages that are remembered for each run of a node. */
const REMEMBERED = 1_024;

interface Origin {
  highest: number;
  readonly seen: Set<number>;
}

/**
 * Recognises commands that reach a leader twice because the network duplicated a message.
 *
 * A forward is meant for the leader of one term, so only that leader can see it again, and only while it leads. Each
 * run of a node (its `incarnation`) numbers its forwards upwards. A number far below the highest counts as seen.
 */
export class ForwardFilter {
  private term: Term = 0;
  private readonly origins = new Map<string, Origin>();

  /** Whether the leader of `term` has had this message before. It is remembered from now on. */
  isDuplicate(term: Term, from: NodeId, incarnation: number, sequence: number): boolean {
    if (this.term !== term) {
      this.term = term;
      this.origins.clear();
    }
    const life = `${String(incarnation)} ${from}`;
    let origin = this.origins.get(life);
    if (origin === undefined) {
      origin = { highest: 0, seen: new Set() };
      this.origins.set(life, origin);
    }
    const { seen } = origin;
    if (seen.has(sequence) || sequence <= origin.highest - REMEMBERED) return true;
    seen.add(sequence);
    origin.highest = Math.max(origin.highest, sequence);
    if (seen.size > 2 * REMEMBERED) {
      for (const old of seen) if (old <= origin.highest - REMEMBERED) seen.delete(old);
    }
    return false;
  }
}
