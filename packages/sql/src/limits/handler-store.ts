/** Lets the handler of a topic keep a little shared state among the limits, as the sender of webhooks does. */
import type { Runtime } from '@quorate/runtime';
import { boundedDatabase } from '../bounded-database.js';
import type { Dialect, SqlDatabase } from '../contract.js';
import { type LimitStore, sqlLimitStore } from './limit-store.js';

/** A symbol, because the handler reaches `quorate()` only through the user's options. */
const WITH_LIMIT_STORE = Symbol.for('@quorate/sql#withLimitStore');

/** A handler without a store, which {@link withLimitStore} can make again with one. */
export function askingForLimitStore<Handler extends object>(make: (store?: LimitStore) => Handler): Handler {
  return Object.assign(make(), { [WITH_LIMIT_STORE]: make });
}

/** The handler with a store, or undefined if it asks for none. */
export function withLimitStore(handler: object, store: () => LimitStore): object | undefined {
  const make = (handler as { readonly [WITH_LIMIT_STORE]?: (store: LimitStore) => object })[WITH_LIMIT_STORE];
  return make?.(store());
}

/** The limits of a database that has no deadlines of its own. */
export function limitStoreOf(db: SqlDatabase<Dialect>, runtime: Runtime): LimitStore {
  return sqlLimitStore(boundedDatabase(db, { statementTimeoutMs: 10_000, idleTimeoutMs: 5_000, runtime }));
}
