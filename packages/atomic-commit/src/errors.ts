import { describeError, QuorateError, type QuorateErrorOptions } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';

/** The base of this package's errors. */
export class AtomicCommitError extends QuorateError {
  static override readonly brand: string = '@quorate/atomic-commit#AtomicCommitError';
}

/**
 * A participant voted no, and the transaction was rolled back everywhere. `cause` has the reason, such as a deferred
 * constraint. Code `VOTED_NO`.
 */
export class VotedNoError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#VotedNoError';

  /** The participant. */
  readonly participant: string;

  constructor(participant: string, cause: unknown) {
    super(
      'VOTED_NO',
      `${describeValue(participant)} could not prepare, and nothing took effect: ${describeError(cause)}`,
      {
        cause,
      },
    );
    this.participant = participant;
  }
}

/**
 * The transaction was prepared for so long without a decision that another process took its coordinator for dead. It was
 * rolled back everywhere. Code `ABANDONED`.
 */
export class AbandonedError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#AbandonedError';

  constructor(id: string) {
    super(
      'ABANDONED',
      `${id} waited too long for its decision and was rolled back by another process; run it again, and raise abandonedAfterMs if this process is often so slow`,
    );
  }
}

/**
 * The decision could not be stored in time, or its answer was lost. The transaction will end the same way everywhere, but
 * it is not known yet which. Ask `outcome(id)` later, and do not repeat the work before. Code `OUTCOME_UNKNOWN`.
 *
 * With three-phase commit it also means that a participant and a member were both silent. If that was a partition, the
 * participants may have ended differently.
 */
export class OutcomeUnknownError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#OutcomeUnknownError';

  /** The transaction. */
  readonly id: string;

  constructor(id: string, cause: unknown) {
    super('OUTCOME_UNKNOWN', `it is not known yet whether ${id} commits; ask outcome(id) later`, { cause });
    this.id = id;
  }
}

/**
 * The decision was to commit, but a participant had rolled its branch back on its own: somebody ended it by hand, or the
 * server lost it. The others committed. Repair the data of this participant. Code `HEURISTIC_OUTCOME`.
 */
export class HeuristicOutcomeError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#HeuristicOutcomeError';

  /** The transaction. */
  readonly id: string;
  /** The participants that did not follow the decision. */
  readonly participants: readonly string[];

  constructor(id: string, participants: readonly string[]) {
    super(
      'HEURISTIC_OUTCOME',
      `${id} was committed, but not at ${participants.join(', ')}, where somebody rolled it back, or a failover lost it; repair the data there`,
    );
    this.id = id;
    this.participants = participants;
  }
}

/**
 * `serializable` was asked for over several participants, and one of them does not lock what it reads: two transactions could
 * each miss what the other one writes. Nothing was done. Code `ISOLATION_UNSUPPORTED`.
 */
export class IsolationError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#IsolationError';

  /** The participant. */
  readonly participant: string;

  constructor(participant: string) {
    super(
      'ISOLATION_UNSUPPORTED',
      `${describeValue(participant)} cannot be serializable together with other participants, because it does not lock what ` +
        `it reads: leave isolation out and lock the rows that count, as in "select ... for share"`,
    );
    this.participant = participant;
  }
}

/** A database cannot take part in transactions as it is set up. Nothing was done. The message says what to change. */
export class ParticipantSetupError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#ParticipantSetupError';

  /** The participant. */
  readonly participant: string;

  constructor(code: string, participant: string, problem: string, options: QuorateErrorOptions = {}) {
    super(code, `${describeValue(participant)} ${problem}`, options);
    this.participant = participant;
  }
}

/**
 * A prepared branch was begun with a decision log that is not this one, or with a later state of it. Its transaction may have
 * committed elsewhere, so the branch is left as it is, with its locks. Code `FOREIGN_BRANCH`.
 */
export class ForeignBranchError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#ForeignBranchError';

  /** The transaction. */
  readonly id: string;
  /** The participant. */
  readonly participant: string;

  constructor(id: string, participant: string) {
    super(
      'FOREIGN_BRANCH',
      `${id} is prepared at ${participant}, and this decision log has no record of its epoch: it belongs to another deployment ` +
        `on the same server, or the log was emptied, restored or swapped. Run a manager with the right log; if that is lost, ` +
        `see what the other participants did and end the branch with "quorate atomic resolve --id"`,
    );
    this.id = id;
    this.participant = participant;
  }
}

/** The transaction manager is closed. Code `MANAGER_CLOSED`. */
export class ManagerClosedError extends AtomicCommitError {
  static override readonly brand: string = '@quorate/atomic-commit#ManagerClosedError';

  constructor() {
    super('MANAGER_CLOSED', 'this transaction manager is closed; create another one');
  }
}
