/**
 * The decisions of two-phase commit with presumed abort: answers in, the next command out.
 *
 * The coordinator is always at one command:
 *
 * ```text
 *         ┌─ at most one participant has changes ─▶ commit-alone ───────────────▶ its own outcome
 * begin ──┤
 *         └─▶ prepare ── every vote is yes ──▶ decide ── "commit" is stored ──▶ finish: commit
 *                └─ a no, or no vote in time ─▶ finish: abort ◀── "abort" was ─┘
 * ```
 *
 * A branch of a participant:
 *
 * ```text
 * working ── prepare: yes ──▶ prepared ── commit ──▶ committed
 *    └── abort, or a crash ──▶ aborted ◀── abort ──┘
 * ```
 *
 * Invariants, wherever a crash falls and however late or often a message comes:
 * - the decision is a write-once record, so nobody commits while somebody else aborts;
 * - "commit" is stored only when every participant is known to be prepared;
 * - nobody is told to commit before that record is durable;
 * - no record means abort, but a process that acts on that first stores "abort", because the coordinator may still be deciding;
 * - a reader commits only after the outcome is "commit", because even its commit can have effects, such as a notification;
 * - a branch that was aborted never prepares, although the request to prepare may come later than that to abort.
 *
 * After C. Mohan, B. Lindsay, R. Obermarck, "Transaction Management in the R* Distributed Database Management System"
 * (ACM TODS 1986), section 3.
 */

/** How a transaction ends, at every participant. */
export type Outcome = 'commit' | 'abort';

/** The answer to `prepare`. A vote that did not come in time counts as a no. */
export type Vote = 'yes' | 'no';

/** The participants that have something to commit. */
export interface Writers {
  /** Those that prepare. */
  readonly writers: readonly string[];
  /** One that does not prepare: it commits in one phase, and the decision is a part of what it commits. */
  readonly last: string | undefined;
}

/** The next thing that the coordinator does. */
export type Command =
  /** Commit without a vote: the writer first, if there is one. The readers follow its outcome. */
  | { readonly do: 'commit-alone'; readonly readers: readonly string[]; readonly writer: string | undefined }
  /** Prepare the writers, all at once, and answer with {@link afterVotes}. The readers follow the outcome without a vote. */
  | ({ readonly do: 'prepare'; readonly readers: readonly string[] } & Writers)
  /**
   * Store "commit" unless an outcome is stored, in the commit of the last resource if there is one, and answer with
   * {@link afterDecision} once an outcome is durable.
   */
  | ({ readonly do: 'decide' } & Writers)
  /** Tell these branches the outcome until each has followed it. */
  | { readonly do: 'finish'; readonly outcome: Outcome; readonly participants: readonly string[] };

/**
 * The first command, once the work is done. `changes` says of each participant whether there is anything to commit.
 * `lastResource` is the participant in whose transaction the decision can be written.
 */
export function begin(changes: ReadonlyMap<string, boolean>, lastResource?: string): Command {
  const writers = [...changes.keys()].filter((name) => changes.get(name) === true);
  const readers = [...changes.keys()].filter((name) => changes.get(name) !== true);
  const [writer] = writers;
  if (writers.length < 2) return { do: 'commit-alone', readers, writer };
  const last = writers.find((name) => name === lastResource);
  return { do: 'prepare', readers, writers: writers.filter((name) => name !== last), last };
}

/** The command that follows the votes on `prepare`. */
export function afterVotes({ writers, last }: Writers, votes: ReadonlyMap<string, Vote>): Command {
  const unanimous = [...votes.values()].every((vote) => vote === 'yes');
  const complete = writers.every((name) => votes.has(name));
  if (unanimous && complete) return { do: 'decide', writers, last };
  // Also those that voted no, or not at all: a lost answer may have been a yes.
  return afterDecision({ writers, last }, 'abort');
}

/** The command that follows the decision. It is "abort" if somebody presumed so first. */
export function afterDecision({ writers, last }: Writers, stored: Outcome): Command {
  // The last resource has committed with the decision.
  const participants = stored === 'commit' || last === undefined ? writers : [...writers, last];
  return { do: 'finish', outcome: stored, participants };
}

/**
 * Decides about a prepared branch whose coordinator may be gone: it follows the stored outcome. If there is none, store
 * "abort", and follow the outcome that is stored then. `abandoned` says that its coordinator is gone, or has had time enough.
 */
export function recover(stored: Outcome | undefined, abandoned: boolean): Outcome | 'store-abort' | 'wait' {
  if (stored !== undefined) return stored;
  return abandoned ? 'store-abort' : 'wait';
}

/** The durable state of a participant's branch; undefined for one that it has never heard of. */
export type BranchState = 'working' | 'prepared' | 'committed' | 'aborted';

/** Answers `prepare`. Store the state before the vote is sent. */
export function prepareBranch(state: BranchState | undefined): {
  readonly state: BranchState;
  readonly vote: Vote;
} {
  switch (state) {
    case 'working':
    case 'prepared':
      return { state: 'prepared', vote: 'yes' };
    case 'committed':
      // A request that came twice, and late.
      return { state, vote: 'yes' };
    case 'aborted':
    case undefined:
      return { state: 'aborted', vote: 'no' };
  }
}

/**
 * Follows an outcome. Store the state before the answer is sent. `conflict` means that the branch had ended the other way
 * on its own, which no participant may do once it is prepared: a heuristic outcome.
 */
export function finishBranch(
  state: BranchState | undefined,
  outcome: Outcome,
): { readonly state: BranchState; readonly conflict: boolean } {
  if (outcome === 'abort')
    return state === 'committed' ? { state, conflict: true } : { state: 'aborted', conflict: false };
  return state === 'prepared' || state === 'committed'
    ? { state: 'committed', conflict: false }
    : { state: 'aborted', conflict: true };
}
