// Shared with the packages of this toolkit that bring stores of their own. Anything here may change in any release.
export type {
  AdminStore,
  DeadPlace,
  KeptRow,
  PausedTopicStore,
  PublishedChoice,
} from './admin/admin-store.js';
export { MAX_COUNTED } from './admin/admin-types.js';
export { hasTopic, type LiveRelay, overlap, type TopicSet } from './core/topics.js';
export type { SharedText } from './crashes/crash-notes.js';
export type { History } from './history.js';
export type { InboxStore } from './inbox/inbox-store.js';
export { KEPT_RUNS, parseJob } from './jobs/job-format.js';
export type { JobRow } from './jobs/job-state.js';
export type { JobStore } from './jobs/job-store.js';
export { dedupeHash, DedupeState } from './publish/dedupe-keys.js';
export type { PublishStore, StoredRow } from './publish/publish-store.js';
export { type Claim, type Claims, SHARED } from './relay/claims.js';
export { type KeyPlace, KeyWalk, type Stretch } from './relay/pages.js';
export { hasEnded, processIdentity } from './relay/process-identity.js';
export {
  type Failure,
  type Fetched,
  fetchedMessage,
  type Heartbeat,
  type Judged,
  type Leases,
  MAX_REASON_CHARACTERS,
  type PageRequest,
  type Settlement,
  sortVerdicts,
} from './relay/relay-store.js';
export type {
  ChangeFeed,
  DedupeRow,
  DedupeStore,
  ParkedKeyStore,
  RelayStores,
} from './relay/relay-stores.js';
export type { EventStores, StoreLimits } from './stores.js';
