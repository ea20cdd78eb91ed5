export type {
  Branch,
  BranchEnd,
  BranchOptions,
  CallOptions,
  Decision,
  DecisionLog,
  LastResource,
  Participant,
} from './contract.js';
export type { Outcome } from './core/two-phase.js';
export {
  AbandonedError,
  AtomicCommitError,
  ForeignBranchError,
  HeuristicOutcomeError,
  IsolationError,
  ManagerClosedError,
  OutcomeUnknownError,
  ParticipantSetupError,
  VotedNoError,
} from './errors.js';
export {
  atomicCommitEvents,
  type HeuristicEvent,
  type RecoveredEvent,
  type TransactionPoint,
  type TransactionStepEvent,
} from './events.js';
export type { BranchInDoubt, RecoveryReport } from './recovery/recovery.js';
export { decisionSchema } from './schemas.js';
export { type SqlDecisions, sqlDecisions, type SqlDecisionsOptions } from './decisions/sql-decisions.js';
export { sqlParticipant, type SqlParticipantOptions } from './participants/sql-participant.js';
export {
  type AtomicContext,
  type AtomicOptions,
  createTransactionManager,
  type TransactionManager,
  type TransactionManagerOptions,
  type TransactionsOf,
} from './manager/transaction-manager.js';
