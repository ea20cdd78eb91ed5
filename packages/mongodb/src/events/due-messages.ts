/** Scheduled messages, and the time until any message is due. */
import type { Document } from 'mongodb';
import { BLOCKS, BY, byPartition, EXISTS, type MessageDocument, NEVER, NOW, OUTBOX } from './layout.js';
import type { Statements } from './statements.js';

const AT_ONCE = 1_000;
const WHAT = 'looking for messages that are due';

type Due = Pick<MessageDocument, '_id' | 'partition' | 'priority'> & { readonly inMs: number };

/** See `RelayStore.deliverDue`. The messages join their queues one after the other, in the order in which they became due. */
export async function deliverDue(
  statements: Statements,
  partitions: readonly number[],
): Promise<number | undefined> {
  if (partitions.length === 0) return undefined;
  const next = (limit: number): Promise<Due[]> =>
    statements.aggregate<Due>(WHAT, BY.due, [
      { $match: { partition: { $in: partitions }, dueAt: EXISTS } },
      { $sort: { dueAt: 1, seq: 1 } },
      { $limit: limit },
      { $project: { partition: 1, priority: 1, inMs: { $subtract: ['$dueAt', NOW] } } },
    ]);
  const [first] = await next(1);
  if (first === undefined || first.inMs > 0) return first?.inMs;
  const due = (await next(AT_ONCE)).filter(({ inMs }) => inMs <= 0);
  const writes = byPartition(due).map(({ _id, partition, priority }) => ({
    updateOne: {
      filter: { _id, partition, dueAt: EXISTS },
      update: {
        $set: { rank: 1 - priority },
        $unset: { dueAt: 1 },
        $currentDate: { seq: { $type: 'timestamp' } },
      } as const,
      hint: '_id_',
    },
  }));
  if (writes.length > 0)
    await statements.run('queueing scheduled messages', (o) =>
      statements.messages.bulkWrite(writes, { ...o, ordered: true }),
    );
  return 0;
}

/** Adds `blocks` to each message: a list with the message that blocks its key the longest, if any does. */
export const WITH_BLOCKS: Document = {
  $lookup: {
    from: OUTBOX,
    localField: 'line',
    foreignField: 'line',
    pipeline: [
      { $match: BLOCKS },
      { $sort: { until: -1 } },
      { $limit: 1 },
      { $project: { until: 1, reason: 1, limitId: 1 } },
    ],
    as: 'blocks',
  },
};

/** See `RelayStores.nextDueMs`. */
export async function nextDueMs(
  statements: Statements,
  topics: readonly string[] | null,
  paused: readonly string[],
): Promise<number> {
  const topic = { $nin: paused, ...(topics !== null && { $in: topics }) };
  const earliest = async (hint: string, field: string, filter: Document): Promise<number> => {
    const [found] = await statements.aggregate<{ inMs: number }>(WHAT, hint, [
      { $match: { ...filter, topic } },
      { $group: { _id: null, at: { $min: field } } },
      { $project: { inMs: { $subtract: ['$at', NOW] } } },
    ]);
    return found?.inMs ?? Infinity;
  };
  // Blocks are read first: one that ends meanwhile shows as a ready message.
  const blockedMs = await earliest(BY.block, '$until', { ...BLOCKS, until: { $lt: NEVER } });
  const scheduledMs = await earliest(BY.due, '$dueAt', { dueAt: EXISTS });
  const ready = await statements.aggregate(WHAT, BY.queue, [
    { $match: { rank: EXISTS, topic } },
    WITH_BLOCKS,
    { $match: { blocks: { $size: 0 } } },
    { $limit: 1 },
    { $project: { _id: 1 } },
  ]);
  return ready.length > 0 ? 0 : Math.min(blockedMs, scheduledMs);
}
