/** The parts of a coordinator that depend on its kind of database. */
import { type ErrorReporter, systemRuntime } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import {
  boundedDatabase,
  channelOf,
  databaseOption,
  hintsOf,
  joinPoolQueue,
  type LimitStore,
  OldSnapshots,
  sqlLimitStore,
  transactionOption,
} from '@quorate/sql/internal';
import { type SagaSurvey, tableSurvey } from '../operations/survey.js';
import { isSagaDatabase, type SagaDatabase } from '../saga-database.js';
import type { Census } from '../stores/census.js';
import { MemoryStore } from '../stores/memory-store.js';
import { PortableStore } from '../stores/portable-store.js';
import { PostgresStore } from '../stores/postgres-store.js';
import { storesOf } from '../stores/saga-stores.js';
import { sqlCensus } from '../stores/sql-census.js';
import type { Store, StoreOptions } from '../stores/store.js';
import type { JoinQueue } from './host/pool-queue.js';
import type { HintChannel } from './messages/notifications.js';

/** A database, as a coordinator uses it. A `signal` gives up the statements in flight. */
export interface Backend {
  readonly store: (signal?: AbortSignal) => Store;
  /** Throws unless a caller's `tx` is a transaction that the store takes. */
  readonly checkTransaction: (tx: unknown) => unknown;
  /** Without a channel, processes learn of each other's writes by polling. */
  readonly channel?: HintChannel | undefined;
  /** Without buckets, nothing is limited. */
  readonly buckets?: (signal: AbortSignal) => LimitStore;
  /** Without a survey, the coordinator's `list` answers. */
  readonly survey?: () => SagaSurvey;
  /** Undefined on a database of an earlier release. */
  readonly census: (signal: AbortSignal) => Census | undefined;
  readonly joinQueue?: JoinQueue;
  readonly oldSnapshots?: (signal: AbortSignal, report: ErrorReporter) => OldSnapshots | undefined;
}

/** Checks the option `db`. */
export function backendOf(
  db: SqlDatabase<Dialect> | MemoryStore | SagaDatabase,
  options: StoreOptions,
): Backend {
  if (db instanceof MemoryStore)
    return {
      store: () => db,
      census: () => db.census(),
      checkTransaction: (tx) => transactionOption('tx', tx as never, ...db.dialects),
    };
  return isSagaDatabase(db) ? sessionBackend(db, options) : sqlBackend(db, options);
}

function sqlBackend(db: SqlDatabase<Dialect>, options: StoreOptions): Backend {
  const { timeoutMs, idleTimeoutMs } = options;
  databaseOption('db', db, 'postgres', 'mysql', 'sqlite');
  const bounded = (signal?: AbortSignal): SqlDatabase<Dialect> =>
    boundedDatabase(db, { statementTimeoutMs: timeoutMs, idleTimeoutMs, signal });
  const store = (signal?: AbortSignal): Store =>
    db.dialect === 'postgres'
      ? new PostgresStore(bounded(signal) as SqlDatabase, options)
      : new PortableStore(bounded(signal), options);
  // Notifications arrive in real time.
  const hints = options.runtime === systemRuntime ? hintsOf(db) : undefined;
  return {
    store,
    channel: hints && { hints, name: channelOf(db, 'quorate_saga_news') },
    checkTransaction: (tx) => transactionOption('tx', tx as never, db.dialect),
    buckets: (signal) => sqlLimitStore(bounded(signal)),
    census: (signal) => sqlCensus(bounded(signal)),
    survey: () => tableSurvey(db, store(), timeoutMs),
    oldSnapshots: (signal, report) =>
      db.dialect === 'postgres' ? new OldSnapshots(bounded(signal), options.runtime, report) : undefined,
    joinQueue: (signal) => joinPoolQueue(db, signal),
  };
}

function sessionBackend(db: SagaDatabase, options: StoreOptions): Backend {
  const stores = storesOf(db);
  return {
    // The coordinator names the transactions of SQL, but only passes them on.
    store: (signal) => stores.store(options, signal) as unknown as Store,
    checkTransaction: (tx) => {
      stores.checkTransaction(tx);
    },
    buckets: (signal) => stores.buckets(options, signal),
    census: (signal) => stores.census?.(options, signal),
    survey: () => stores.survey(options),
  };
}

/** The deadline of a statement, unless the coordinator has a `timeoutMs`. On MongoDB it outlasts an election. */
export function defaultTimeoutMs(db: unknown): number {
  return isSagaDatabase(db) ? Math.min(storesOf(db).timeoutMs, 86_400_000) : 10_000;
}
