/** The operations that each mode provides, so that `DataCalls` can offer the same calls in all. */
import { DeadlineError } from '@quorate/runtime';
import type { Place } from '../core/data-tokens.js';
import type { Expiry } from '../core/transactions.js';
import type {
  CallOptions,
  Item,
  ReadOptions,
  ReadResult,
  TransactionOptions,
  TransactionResult,
  WriteResult,
} from './contract.js';
import { ReplicationError } from '../errors.js';
import type { KeyRange } from '../store.js';

/** The first items of a range. */
export interface Page<T> {
  readonly items: readonly T[];
  /** The key behind which the scan goes on; undefined at the end of the range. */
  readonly last: string | undefined;
}

/** A page with its token, and the names of its history. The first name goes into new tokens. */
export interface SourcePage<T> extends Page<Item<T>> {
  readonly token: string | undefined;
  readonly histories: readonly string[];
}

/** The changes behind a place. */
export interface Changes<T> {
  /** Those of the watched range. A deletion has no item. */
  readonly changes: readonly {
    readonly key: string;
    readonly item: Item<T> | undefined;
    readonly place: Place;
  }[];
  /** The place that was reached, and how many changes of all keys lie before it. */
  readonly place: Place;
  readonly passed: number;
}

/** A step of a transaction whose options were checked. */
export interface CheckedStep<T> {
  readonly type: 'write' | 'delete' | 'check';
  readonly key: string;
  readonly value: T | undefined;
  readonly ifVersion: string | null | undefined;
  readonly expiry: Expiry | undefined;
}

/** The value of a key, as an update finds it. */
export interface Draft<T> {
  readonly value: T | undefined;
  readonly expiresAt?: Date | undefined;
  /** Replaces this value. Rejects with `VERSION_CONFLICT` if the update has to begin again. */
  replace(
    value: T | undefined,
    expiry: Expiry | undefined,
    options: TransactionOptions,
  ): Promise<WriteResult>;
}

/** The data of one node. */
export interface DataSource<T> {
  /** `isContinued`: the caller compares the history with that of a token. */
  page(range: KeyRange, limit: number, options: ReadOptions, isContinued: boolean): Promise<SourcePage<T>>;
  /** The present place, for a watch. Undefined if the node has none yet, after a short wait. */
  present(signal: AbortSignal | undefined): Promise<Place | undefined>;
  /** Waits at most {@link WATCH_WAIT_MS} for changes. Undefined if the history behind `after` is gone. */
  changes(range: KeyRange, after: Place, signal: AbortSignal | undefined): Promise<Changes<T> | undefined>;
  /** Reads a key for an update. */
  draft(key: string, options: CallOptions): Promise<Draft<T>>;
  /** Only where all writes have one order. */
  transact?(steps: readonly CheckedStep<T>[], options: TransactionOptions): Promise<TransactionResult>;
  readMany?(keys: readonly string[], options: ReadOptions): Promise<readonly ReadResult<T>[]>;
}

/** How long a watch waits for changes before it checks its node again, in milliseconds. */
export const WATCH_WAIT_MS = 1_000;

/** The answer for a watch when nothing has changed. */
export const noChanges = <T>(place: Place): Changes<T> => ({ changes: [], place, passed: 0 });

/** The field `expiresAt` of a result, if the value expires. */
export const expiring = (atMs: number | undefined): { readonly expiresAt?: Date } =>
  atMs === undefined ? {} : { expiresAt: new Date(atMs) };

/** Throws if a call has ended: `NOT_CAUGHT_UP` at its deadline, else the reason. */
export function throwIfLate(signal: AbortSignal, what: string): void {
  if (signal.reason instanceof DeadlineError) throw new ReplicationError('NOT_CAUGHT_UP', what);
  signal.throwIfAborted();
}

/** The error for a condition that does not hold. */
export const versionConflict = (key: string): ReplicationError =>
  new ReplicationError('VERSION_CONFLICT', `${JSON.stringify(key)} was written since; read it again`);
