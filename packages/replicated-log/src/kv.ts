export type { KvCondition, KvItem, KvResult, KvStep } from './core/kv-format.js';
export {
  createKvClient,
  type KvClient,
  type KvListOptions,
  type KvPutOptions,
  type KvReadOptions,
  kvTransaction,
} from './kv/client.js';
export type { KvEvent } from './kv/feed.js';
export type { KvChange, KvPlace, KvRecent } from './kv/history.js';
export {
  type KvAllAnswer,
  type KvAnswer,
  type KvChangesAnswer,
  KvMachine,
  type KvQuery,
} from './kv/machine.js';
