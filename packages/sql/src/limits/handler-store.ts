/** Lets the handler of a topic keep a little shared state among the limits, as the sender of webhooks does. */
import type { Runtime } from '@quorate/runtime';
import { boundedDatabase } from '../bounded-database.js';
import type { Dialect, SqlDatabase } from '../contract.js';
import { type LimitStore, sqlLimitStore } from './limit-store.js';

/** A member of a handler. `quorate()` calls it with the `LimitStore` of its database, and uses the handler that it returns. */
export const WITH_LIMIT_STORE = Symbol.for('@quorate/sql#withLimitStore');

/** The limits of a database that has no deadlines of its own. */
export function limitStoreOf(db: SqlDatabase<Dialect>, runtime: Runtime): LimitStore {
  return sqlLimitStore(boundedDatabase(db, { statementTimeoutMs: 10_000, idleTimeoutMs: 5_000, runtime }));
}
