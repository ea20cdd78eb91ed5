import { errorCode, type Runtime } from '@quorate/runtime';
import type { PullAnswer } from '../core/messages.js';
import { ReplicationError } from '../errors.js';

const MAX_DOUBLINGS = 3;

/**
 * The deadlines of a node's pulls. A large value or transaction cannot be split, and earlier releases never shrink their pages.
 * So each miss doubles the deadline for that member, until the end of its log arrives within the usual one.
 */
export class PullDeadlines {
  readonly #misses = new Map<string, number>();

  constructor(
    private readonly runtime: Runtime,
    private readonly usualMs: number,
  ) {}

  /** Runs `request` with the present deadline for a member. */
  async pull<A>(
    member: string,
    request: (timeoutMs: number) => Promise<A>,
    pageOf: (answer: A) => PullAnswer | undefined,
  ): Promise<A> {
    const misses = this.#misses.get(member) ?? 0;
    const beganMs = this.runtime.monotonic();
    try {
      const answer = await request(this.usualMs * 2 ** Math.min(MAX_DOUBLINGS, misses));
      const { entries = [], last = 0 } = pageOf(answer) ?? {};
      const hasMore = (entries.at(-1)?.seq ?? last) < last;
      this.#misses.set(member, hasMore || this.runtime.monotonic() - beganMs > this.usualMs ? misses : 0);
      return answer;
    } catch (error) {
      if (errorCode(error) === 'TIMEOUT') this.#misses.set(member, misses + 1);
      throw error;
    }
  }

  /** An error if a pull from one of these members missed even the longest deadline, and the node has not caught up since. */
  shortfall(members: readonly string[]): ReplicationError | undefined {
    const slow = members.filter((id) => (this.#misses.get(id) ?? 0) > MAX_DOUBLINGS);
    if (slow.length === 0) return undefined;
    return new ReplicationError(
      'NOT_CAUGHT_UP',
      `the next entries of ${slow.join(', ')} did not arrive within ${String(this.usualMs * 2 ** MAX_DOUBLINGS)} ms. ` +
        'Check the store there, and whether the line can carry the largest value in that time',
    );
  }
}
