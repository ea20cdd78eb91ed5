// The buckets of concurrency and rate limits, for topics and for the steps of sagas.
import { backoff, randomId, sleep } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import { type BucketState, endOf, type LimitStore } from '@quorate/sql/internal';
import type { CollectionSet } from './collections.js';
import { isDuplicateKey } from './errors.js';
import type { Handle, StatementLimits } from './handle.js';

interface BucketDocument {
  _id: string;
  /** JSON. */
  state: string;
  expiresAt: number;
  /** Random, and new with every visit, so that two visits always conflict. */
  version: string;
}

const LIMITS = 'quorate_limit';
const PRUNED_AT_ONCE = 1_024;
const WHAT = 'asking for the slots of limits';

export const LIMIT_SET: CollectionSet = {
  name: 'quorate_limit',
  version: 1,
  collections: [{ name: LIMITS, indexes: [{ name: 'expiry', key: { expiresAt: 1 } }] }],
};

/**
 * Of two visits to a bucket, the second runs again. A visit to several buckets is a transaction. A visit to one is a
 * compare-and-swap, which leaves no lock behind if its process vanishes.
 */
export function limitStore(handle: Handle, given: Omit<StatementLimits, 'session'> = {}): LimitStore {
  const buckets = handle.collection<BucketDocument>(LIMITS);
  const limits = { signal: given.signal, timeoutMs: given.timeoutMs ?? handle.timeoutMs };
  return {
    change(ids, clock, change) {
      /** A bucket that has changed since it was read does not match, so its upsert meets a duplicate key. */
      const visit = async (within: StatementLimits): Promise<ReturnType<typeof change>> => {
        const found = await handle.runIn(
          LIMIT_SET,
          WHAT,
          (o) => buckets.find({ _id: { $in: ids } }, o).toArray(),
          within,
        );
        const askedAt = clock();
        const now = await handle.serverTime({ ...within, session: undefined });
        const states = new Map(found.map(({ _id, state }) => [_id, JSON.parse(state) as BucketState]));
        const versions = new Map(found.map(({ _id, version }) => [_id, version]));
        const result = change({ states, now, askedAt });
        // In one order, so that of two visits that overlap one always gets through.
        const writes = [...states]
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .map(([_id, state]) => ({
            updateOne: {
              filter: { _id, version: versions.get(_id) ?? { $exists: false } },
              update: {
                $set: {
                  state: JSON.stringify(state),
                  expiresAt: endOf(state),
                  version: randomId(handle.runtime),
                },
              },
              upsert: true,
            },
          }));
        await handle.run(WHAT, (o) => buckets.bulkWrite(writes, o), within);
        return result;
      };
      if (ids.length > 1) return handle.transaction((session) => visit({ ...limits, session }), limits);
      return withDeadline(handle.runtime, { ...limits, what: WHAT }, async (signal) => {
        const delays = backoff(handle.runtime, { minMs: 2, maxMs: 100 });
        for (;;) {
          try {
            return await visit({ ...limits, signal });
          } catch (error) {
            if (!isDuplicateKey(error)) throw error;
          }
          await sleep(handle.runtime, delays.nextMs(), { signal, keepAlive: true });
        }
      });
    },
    async prune() {
      const what = 'deleting unused limits';
      const expired = { expiresAt: { $lt: await handle.serverTime(limits) } };
      const options = { projection: { _id: 1 }, limit: PRUNED_AT_ONCE };
      const found = await handle.runIn(
        LIMIT_SET,
        what,
        (o) => buckets.find(expired, { ...o, ...options }).toArray(),
        limits,
      );
      const filter = { _id: { $in: found.map(({ _id }) => _id) }, ...expired };
      if (found.length > 0) await handle.runIn(LIMIT_SET, what, (o) => buckets.deleteMany(filter, o), limits);
      return found.length === PRUNED_AT_ONCE;
    },
  };
}
