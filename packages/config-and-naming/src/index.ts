export { auditLog, type AuditRecord } from './operator/audit.js';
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
} from './config/config.js';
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
export { type StoredReleases, storedReleases } from './operator/stored-releases.js';
export type { Audience, ConfigInstance, Trial } from './core/rollout.js';
export type { SecretOptions } from './core/secrets.js';
export type { Instance } from './core/service-list.js';
export { ConfigError, type ConfigErrorCode } from './errors.js';
export type { EvictOptions } from './naming/eviction.js';
export { environmentLayer, type Layer } from './config/layers.js';
export type { CopyStore, MirrorOptions, MirrorStatus } from './mirror/mirror.js';
export {
  type InstanceCall,
  type InstanceOptions,
  type Naming,
  type NamingOptions,
  openNaming,
} from './naming/naming.js';
export { followPeers, type PeerList } from './naming/peers.js';
export type { Registration } from './naming/registration.js';
export type { DraftOptions, PublishOptions, TrialOptions } from './config/release-history.js';
export { type ServiceFetch, serviceFetch } from './naming/service-fetch.js';
export type { InputOf, OutputOf, Schema, SchemaIssue, SchemaResult } from './standard-schema.js';
