export type {
  Ack,
  CallOptions,
  CausalOptions,
  CloseOptions,
  Codec,
  Conflict,
  ConsensusOptions,
  GroupOptions,
  KeyPlacement,
  Lag,
  LostWrite,
  MergingCounter,
  MergingMap,
  MergingSet,
  MultiPrimaryOptions,
  MultiPrimaryReplicated,
  PrimaryLease,
  PrimaryOptions,
  PrimaryReplicated,
  PrimaryStatus,
  QuorumOptions,
  QuorumReadResult,
  QuorumReplicated,
  QuorumStatus,
  ReadLevel,
  ReadResult,
  Replicated,
  WriteOptions,
  WriteResult,
} from './contract.js';
export type {
  ExpiryOptions,
  Item,
  ReadOptions,
  ReplicatedData,
  ScanOptions,
  ScanPage,
  TransactionOptions,
  TransactionResult,
  TransactionStep,
  UpdateOptions,
  Updater,
  UpdateResult,
  WatchEvent,
  WatchOptions,
} from './data/contract.js';
export { ReplicationError, type ReplicationErrorCode, StaleWriterError } from './errors.js';
export {
  type DegradedEvent,
  type LostWritesEvent,
  replicationEvents,
  type ReplicationEvent,
  type ReplicationFailedEvent,
  type RoleEvent,
} from './events.js';
export type {
  ChangeMembersOptions,
  GroupMember,
  MemberChange,
  MemberStatus,
  PendingChange,
} from './members/contract.js';
export { memoryStore } from './stores/memory.js';
export { type ModeGuarantees, modes } from './modes.js';
export { replicate } from './replicate.js';
export type { Entry, KeyRange, ReplicaStore, StoredHead, StoredLog } from './store.js';
