export { zabCodec } from './codec.js';
export type { QuorumOptions } from './core/quorums.js';
export type { Dropped, Phase, Role } from './core/state.js';
export { type History, planSync, type SyncPlan } from './core/synchronization.js';
export type {
  Ack,
  AckEpoch,
  Ballot,
  Commit,
  FollowerInfo,
  Forward,
  ForwardRefused,
  HandOver,
  NewEpoch,
  Notification,
  Ping,
  Pong,
  Proposal,
  ReadReply,
  ReadRequest,
  Snapshot,
  Truncate,
  ZabMessage,
  Zxid,
} from './messages.js';
export type { ZabOptions } from './options.js';
export { createZab, zabClasses, type PeerStatus, type ZabCore, type ZabStatus } from './zab.js';
