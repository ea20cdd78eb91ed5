export { type MongoDatabase, mongoDatabase, type MongooseConnection } from './database.js';
export type { MongoTransactionOptions } from './transaction.js';
export type { MongoDatabaseOptions } from './handle.js';
export { mongoIdempotency, type MongoIdempotencyStore } from './idempotency.js';
export type { MongoLocksOptions } from './locks/backend.js';
export {
  dropMongoFenceGuard,
  mongoFenceGuard,
  mongoLocks,
  pruneLocks,
  raiseLockFences,
} from './locks/locks.js';
export { mongoBarrier } from './sagas/barrier.js';
