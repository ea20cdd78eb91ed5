export type {
  AppliedCommand,
  ConsensusCore,
  CoreStatus,
  Effects,
  Envelope,
  Membership,
  MessageCodec,
  ProposalId,
  ReadId,
  ReadLevel,
  Recovered,
  RefusalReason,
  Result,
  ResultCodec,
  StateMachine,
} from './contract.js';
export { ReplicatedLogError, type ReplicatedLogErrorCode, type ReplicatedLogErrorDetails } from './errors.js';
export {
  type FailedEvent,
  type LeaderEvent,
  nodeEvents,
  type RefusedEvent,
  type TroubleEvent,
} from './events.js';
export { founding, joining } from './first-membership.js';
export { startNode } from './node/start-node.js';
export type { NodeOptions } from './node/options.js';
export type { CallOptions, NodeStatus, ReplicatedLog, Session, SessionOptions } from './replicated-log.js';
export { type Recovery, recoverLog } from './node/recover.js';
export type { Trouble } from './node/troubles.js';
export { witnessMachine } from './node/witness.js';
