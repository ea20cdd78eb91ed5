/** The stores that a database without SQL brings. */
import type { LimitStore } from '@quorate/sql/internal';
import type { SagaSurvey } from '../operations/survey.js';
import type { BarrierRows } from '../participant/guard.js';
import type { SagaDatabase, Session } from '../saga-database.js';
import type { Census } from './census.js';
import type { Store, StoreOptions } from './store.js';

/** The member `quorateSagas` of a `SagaDatabase`. A `signal` gives up the statements in flight. */
export interface SagaStores<Tx = Session> {
  /** The default of a coordinator's `timeoutMs`. */
  readonly timeoutMs: number;
  store(options: StoreOptions, signal?: AbortSignal): Store<Tx, Tx>;
  /** Throws unless a caller's `tx` is an open transaction of this database. */
  checkTransaction(tx: unknown): void;
  /** The buckets of rate limits. */
  buckets(options: StoreOptions, signal: AbortSignal): LimitStore;
  survey(options: StoreOptions): SagaSurvey;
  census?(options: StoreOptions, signal: AbortSignal): Census;
  readonly barrier: BarrierRows<Tx> & {
    readonly prune: (olderThanMs: number, limit: number) => Promise<number>;
  };
}

export function storesOf(db: SagaDatabase): SagaStores {
  return db.quorateSagas as SagaStores;
}
