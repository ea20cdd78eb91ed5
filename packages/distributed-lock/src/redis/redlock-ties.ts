/**
 * Tied votes on a tick. All replicas ask for a tick at the same moment and only once, so after a tie it would run nowhere.
 *
 * The winner of a tick keeps the lock for `atLeastMs`. A further vote must therefore end before then, or the tick could run twice.
 * It ends within half of `atLeastMs` of the first vote, and it is held only if nobody can have won more than the other half before.
 */
import type { BackendCall, ClaimRequest } from '@quorate/distributed-lock';
import { QuorateError, type Runtime, sleep } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';

/** The claim that has the vote of a server. All readers count as one, with an empty owner. */
export interface Rival {
  readonly owner: string;
  /** How long it has had the vote. */
  readonly ageMs: number;
}

/** The outcome of one vote. */
export type VoteOutcome = 'granted' | 'taken' | 'tied';

/** The calls that it takes to vote again. */
export interface Ballot {
  readonly runtime: Runtime;
  /** When the first vote began, on the monotonic clock. */
  readonly startedAtMs: number;
  /** A majority that is complete only after `untilMs` is given back, and the vote rejects. */
  vote(untilMs: number): Promise<VoteOutcome>;
}

const MAX_VOTES = 12;
const MAX_WINDOW_MS = 5_000;
const FIRST_PAUSE_MS = 20;

/**
 * Whether one rival has a majority. Servers that failed count for a rival whose vote is at least `settledMs` old, since a claim that
 * has lost gives its votes back sooner.
 */
export function hasWinner(rivals: readonly Rival[], quorum: number, failed = 0, settledMs = 0): boolean {
  return rivals.some(({ owner, ageMs }) => {
    const votes = rivals.filter((rival) => rival.owner === owner).length;
    return votes + (ageMs >= settledMs ? failed : 0) >= quorum;
  });
}

/** Votes again after random, growing pauses, until somebody wins. If nobody does, it reports that and resolves with `tied`. */
export async function breakTie(
  { key, leaseMs, atLeastMs = 0 }: ClaimRequest,
  ballot: Ballot,
  call: BackendCall | undefined,
): Promise<VoteOutcome> {
  const { runtime, startedAtMs } = ballot;
  // The core gives the whole claim a third of the lease, and repeats it after that.
  const untilMs = startedAtMs + Math.min(atLeastMs / 2, leaseMs / 10, MAX_WINDOW_MS);
  let cause: unknown;
  for (let votes = 1; votes < MAX_VOTES && runtime.monotonic() < untilMs; votes++) {
    const longestMs = Math.min(FIRST_PAUSE_MS * 2 ** (votes - 1), (untilMs - runtime.monotonic()) / 2);
    await sleep(runtime, runtime.random() * Math.max(0, longestMs), { signal: call?.signal });
    if (runtime.monotonic() >= untilMs) break;
    try {
      const outcome = await ballot.vote(untilMs);
      if (outcome !== 'tied') return outcome;
    } catch (error) {
      // The core would repeat a claim that fails, also after the time for votes is over.
      cause = error;
    }
  }
  call?.signal.throwIfAborted();
  const tie = new QuorateError(
    'QUORATE_LOCK_TIED',
    `no claim of ${describeValue(key)} was seen to win a majority in time. Check that all servers answer, or raise atLeastMs`,
    cause === undefined ? {} : { cause },
  );
  call?.report?.(tie, 'a tick may have run nowhere');
  return 'tied';
}
