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
export { startNode } from './start-node.js';
export type { NodeOptions } from './options.js';
export type { CallOptions, NodeStatus, ReplicatedLog, Session, SessionOptions } from './replicated-log.js';
export { type Recovery, recoverLog } from './recover.js';
export type { Trouble } from './troubles.js';
export { witnessMachine } from './witness.js';
