export { auditLog, type AuditRecord } from './audit.js';
export { backendCapabilities } from './capabilities.js';
export {
  type Config,
  type ConfigChange,
  type ConfigInput,
  type ConfigOptions,
  type ConfigStatus,
  openConfig,
  type Preview,
  type Schemas,
} from './config.js';
export type {
  Backend,
  BackendCall,
  BackendCapabilities,
  Entry,
  EntryWrite,
  HistoryMark,
  PublishResult,
  RemovedEntry,
  Snapshot,
  WatchCall,
  WatchEvent,
} from './contract.js';
export type { PickOptions } from './core/pick.js';
export type { Draft, Release, ReleaseEvent, ValueChange } from './core/releases.js';
export type { Audience, ConfigInstance, Trial } from './core/rollout.js';
export type { SecretOptions } from './core/secrets.js';
export type { Instance } from './core/service-list.js';
export { ConfigError, type ConfigErrorCode } from './errors.js';
export type { EvictOptions } from './eviction.js';
export { environmentLayer, type Layer } from './layers.js';
export type { CopyStore, MirrorOptions, MirrorStatus } from './mirror.js';
export {
  type InstanceCall,
  type InstanceOptions,
  type Naming,
  type NamingOptions,
  openNaming,
} from './naming.js';
export { followPeers, type PeerList } from './peers.js';
export type { Registration } from './registration.js';
export type { DraftOptions, PublishOptions, TrialOptions } from './release-history.js';
export { type ServiceFetch, serviceFetch } from './service-fetch.js';
export type { InputOf, OutputOf, Schema, SchemaIssue, SchemaResult } from './standard-schema.js';
