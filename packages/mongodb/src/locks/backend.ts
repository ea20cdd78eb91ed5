/**
 * Locks as one document for each key. The lease rows of `@quorate/distributed-lock` decide; this file reads and writes.
 *
 * Fences must keep rising when the document of a key is pruned. So pruning first lifts a floor above the fences that it removes,
 * and a new document begins above the floor.
 */
import type { LockBackend } from '@quorate/distributed-lock';
import {
  type LeaseRead,
  type LeaseRow,
  leaseRowsOn,
  type LeaseTable,
} from '@quorate/distributed-lock/internal';
import { integerOption, optionNames, randomId } from '@quorate/runtime';
import type { PruneOptions } from '@quorate/sql';
import { pruneInBatches } from '@quorate/sql/internal';
import type { Collection } from 'mongodb';
import type { CollectionSet } from '../collections.js';
import { isDuplicateKey } from '../errors.js';
import { literal, NOW_MS, nowPlus } from '../expressions.js';
import type { DriverOptions, Handle, StatementLimits } from '../handle.js';

/** The collections of locks and of fence guards. Locks are not sharded, because each read also reads the floor. */
export const LOCK_COLLECTIONS: CollectionSet = {
  name: 'quorate_lock',
  version: 2,
  collections: [
    {
      name: 'quorate_lock',
      indexes: [
        {
          name: 'free_since',
          key: { freeSinceMs: 1 },
          partialFilterExpression: { freeSinceMs: { $gte: 0 } },
        },
        { name: 'held', key: { fence: 1 }, partialFilterExpression: { state: { $gt: '' } } },
      ],
    },
    { name: 'quorate_lock_guard', shardKey: { _id: 'hashed' } },
  ],
};

interface LockDocument {
  /** The key. The floor has a number, which no key can be. */
  _id: string | typeof FLOOR;
  /** Zero while the document is only reserved. */
  fence: number;
  state: string;
  /** Tells one reservation of a key from another. */
  reservation?: string;
  freeSinceMs?: number;
}

const FLOOR = 0;

/** Options of {@link mongoLocks}. */
export interface MongoLocksOptions {
  /**
   * The deadline of each statement, in milliseconds.
   * @defaultValue a third of the longest lease, from 1_000 to 10_000
   */
  readonly timeoutMs?: number;
}

/** The backend behind `mongoLocks`. */
export function lockBackend(handle: Handle, options: MongoLocksOptions = {}): LockBackend {
  optionNames('mongoLocks', options, { timeoutMs: true });
  return leaseRowsOn(
    (signal, timeoutMs) => new LockDocuments(handle, () => ({ signal, timeoutMs: timeoutMs() })),
    {
      ...options,
      runtime: handle.runtime,
    },
  );
}

/** The function behind `pruneLocks`. */
export async function pruneLockDocuments(handle: Handle, options: PruneOptions): Promise<number> {
  integerOption('olderThanMs', options.olderThanMs, { min: 60_000 });
  const documents = new LockDocuments(handle, () => ({ signal: options.signal }));
  return pruneInBatches(options, (olderThanMs, batchSize) => documents.prune(olderThanMs, batchSize));
}

/** The function behind `raiseLockFences`. */
export function raiseFloor(handle: Handle): Promise<void> {
  return new LockDocuments(handle, () => ({})).raiseFloor(0);
}

class LockDocuments implements LeaseTable {
  readonly #handle: Handle;
  readonly #locks: Collection<LockDocument>;
  readonly #limits: () => StatementLimits;

  constructor(handle: Handle, limits: () => StatementLimits) {
    this.#handle = handle;
    this.#locks = handle.collection('quorate_lock');
    this.#limits = limits;
  }

  readonly isRetryable = isDuplicateKey;
  readonly explain: LeaseTable['explain'] = (_, error) => error;
  readonly take: LeaseTable['take'] = async ({ request }) => ({
    read: await this.read(request.key),
    taken: undefined,
  });
  readonly free: LeaseTable['free'] = ({ key, row }) =>
    this.#replace({ _id: key, fence: row.fence, state: row.state }, { fence: row.fence + 1, state: '' });

  async read(key: string): Promise<LeaseRead> {
    const pipeline = [{ $match: { _id: { $in: [FLOOR, key] } } }, { $set: { nowMs: NOW_MS } }];
    for (;;) {
      const found = await this.#run((o) =>
        this.#locks.aggregate<LockDocument & { nowMs: number }>(pipeline, o).toArray(),
      );
      const floor = found.find(({ _id }) => _id === FLOOR);
      const own = found.find(({ _id, fence }) => _id === key && fence > 0);
      if (floor !== undefined) {
        return { row: own && { fence: own.fence, state: own.state }, floor: floor.fence, nowMs: floor.nowMs };
      }
      await this.#lift(0);
    }
  }

  async write(
    key: string,
    { row, floor }: LeaseRead,
    { write }: { readonly write: LeaseRow | undefined },
  ): Promise<boolean> {
    if (write === undefined) return true;
    if (row !== undefined) return this.#replace({ _id: key, fence: row.fence, state: row.state }, write);
    // Since the read, others may have used the key and pruned it. Once the key is reserved, the floor shows whether they did.
    const reservation = randomId(this.#handle.runtime);
    const reserve = [{ $set: { state: '', reservation: literal(reservation), freeSinceMs: NOW_MS } }];
    await this.#run((o) => this.#locks.updateOne({ _id: key, fence: 0 }, reserve, { ...o, upsert: true }));
    return (
      (await this.read(key)).floor === floor && this.#replace({ _id: key, fence: 0, reservation }, write)
    );
  }

  raiseFloor(seen: number): Promise<void> {
    return this.#lift(seen, { $multiply: [NOW_MS, 1_000] });
  }

  /** Removes some documents of keys that have been free for a while, and returns how many. */
  async prune(olderThanMs: number, limit: number): Promise<number> {
    const pipeline = [
      { $match: { freeSinceMs: { $gte: 0 } } },
      { $sort: { freeSinceMs: 1 } },
      { $limit: limit },
      { $match: { $expr: { $lt: ['$freeSinceMs', nowPlus(-olderThanMs)] } } },
    ];
    const old = await this.#run((o) => this.#locks.aggregate<LockDocument>(pipeline, o).toArray());
    if (old.length === 0) return 0;
    const highest = old.reduce((most, { fence }) => Math.max(most, fence), 0);
    await this.#lift(highest);
    const unchanged = {
      _id: { $in: old.map(({ _id }) => _id) },
      fence: { $lte: highest },
      freeSinceMs: { $lte: old.at(-1)?.freeSinceMs ?? 0 },
    };
    return (await this.#run((o) => this.#locks.deleteMany(unchanged, o))).deletedCount;
  }

  async #lift(...least: readonly (number | object)[]): Promise<void> {
    const lift = [{ $set: { fence: { $max: ['$fence', ...least] } } }];
    await this.#run((o) => this.#locks.updateOne({ _id: FLOOR }, lift, { ...o, upsert: true }));
  }

  async #replace(unchanged: Partial<LockDocument>, { fence, state }: LeaseRow): Promise<boolean> {
    const next = {
      _id: '$_id',
      fence: literal(fence),
      state: literal(state),
      ...(state === '' && { freeSinceMs: NOW_MS }),
    };
    return (
      (await this.#run((o) => this.#locks.updateOne(unchanged, [{ $replaceWith: next }], o))).matchedCount > 0
    );
  }

  #run<T>(work: (options: DriverOptions) => Promise<T>): Promise<T> {
    return this.#handle.runIn(LOCK_COLLECTIONS, 'a statement of a lock', work, this.#limits());
  }
}
