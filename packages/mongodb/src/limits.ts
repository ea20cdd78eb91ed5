// The buckets of concurrency and rate limits, for topics and for the steps of sagas.
import { type BucketState, endOf, type LimitStore } from '@quorate/sql/internal';
import type { CollectionSet } from './collections.js';
import type { Handle, StatementLimits } from './handle.js';

interface BucketDocument {
  _id: string;
  /** JSON. */
  state: string;
  expiresAt: number;
  /** Makes every visit a write, so that two visits always conflict. */
  visits: number;
}

const LIMITS = 'quorate_limit';
const PRUNED_AT_ONCE = 1_024;
const WHAT = 'asking for the slots of limits';

export const LIMIT_SET: CollectionSet = {
  name: 'quorate_limit',
  version: 1,
  collections: [{ name: LIMITS, indexes: [{ name: 'expiry', key: { expiresAt: 1 } }] }],
};

/** A visit is one transaction. Of two visits to a bucket, the second runs again. */
export function limitStore(handle: Handle, given: Omit<StatementLimits, 'session'> = {}): LimitStore {
  const buckets = handle.collection<BucketDocument>(LIMITS);
  const limits = { signal: given.signal, timeoutMs: given.timeoutMs };
  return {
    change: (ids, clock, change) =>
      handle.transaction(async (session) => {
        const filter = { _id: { $in: ids } };
        const found = await handle.runIn(LIMIT_SET, WHAT, (o) => buckets.find(filter, o).toArray(), {
          ...limits,
          session,
        });
        const askedAt = clock();
        const now = await handle.serverTime(limits);
        const states = new Map(found.map(({ _id, state }) => [_id, JSON.parse(state) as BucketState]));
        const result = change({ states, now, askedAt });
        // In one order, so that of two visits that overlap one always gets through.
        const writes = [...states]
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .map(([_id, state]) => ({
            updateOne: {
              filter: { _id },
              update: {
                $set: { state: JSON.stringify(state), expiresAt: endOf(state) },
                $inc: { visits: 1 },
              },
              upsert: true,
            },
          }));
        await handle.runIn(LIMIT_SET, WHAT, (o) => buckets.bulkWrite(writes, o), { ...limits, session });
        return result;
      }, limits),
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
