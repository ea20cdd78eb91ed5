/** Scheduled messages, and the time until any message is due. */
import type { Document } from 'mongodb';
import { BY, byPartition, EXISTS, type MessageDocument, NEVER, NOW, PARTITIONS, RANKS } from './layout.js';
import { Pages } from './pages.js';
import type { Statements } from './statements.js';

const AT_ONCE = 1_000;
/** The server merges this many ranges of an index in order. With more, it reads and sorts all their entries. */
const MAX_MERGED = 200;
const WHAT = 'looking for messages that are due';

type Due = Pick<MessageDocument, '_id' | 'partition' | 'priority'> & { readonly inMs: number };

/** See `RelayStore.deliverDue`. The messages join their queues one after the other, in the order in which they became due. */
export async function deliverDue(
  statements: Statements,
  partitions: readonly number[],
): Promise<number | undefined> {
  if (partitions.length === 0) return undefined;
  await statements.catchUp();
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

/** See `RelayStores.nextDueMs`. */
export async function nextDueMs(
  statements: Statements,
  topics: readonly string[] | null,
  paused: readonly string[],
): Promise<number> {
  const partitions = Array.from({ length: PARTITIONS }, (_, number) => number);
  const open = topics?.filter((topic) => !paused.includes(topic));
  if (open?.length === 0) return Infinity;
  // An index by topic passes over the messages of other services, and of paused topics.
  const isByTopic = open !== undefined && open.length <= MAX_MERGED;
  const ours = {
    topic: open === undefined ? { $nin: paused } : { $in: open },
    partition: { $in: partitions },
  };
  const now = await statements.handle.serverTime(statements);
  const earliest = async (hint: string, field: string, filter: Document): Promise<number> => {
    const [found] = await statements.aggregate<{ inMs: number }>(WHAT, hint, [
      { $match: { ...ours, ...filter } },
      { $sort: { [field]: 1 } },
      { $limit: 1 },
      { $project: { inMs: { $subtract: [`$${field}`, NOW] } } },
    ]);
    return found?.inMs ?? Infinity;
  };
  // Blocks are read first: one that ends meanwhile shows as a ready message.
  const blockedMs = await earliest(isByTopic ? BY.topicBlock : BY.ready, 'until', {
    rank: { $in: RANKS },
    until: { $gt: now, $lt: NEVER },
  });
  const scheduledMs = await earliest(isByTopic ? BY.topicDue : BY.due, 'dueAt', { dueAt: EXISTS });
  const isReady = await new Pages(statements).hasAny(partitions, { only: topics, without: paused });
  return isReady ? 0 : Math.max(0, Math.min(blockedMs, scheduledMs));
}
