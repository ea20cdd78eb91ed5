/** Counts the messages of each topic. Every pipeline follows an index, and stops at the cap. */
import type { MessageGroup, QueueStore, Shelf } from '@quorate/outbox/internal';
import { MAX_QUEUES, QUEUE_CAP } from '@quorate/runtime/internal';
import type { Document } from 'mongodb';
import { workerReports } from '../worker-reports.js';
import { NOT_LEASED } from './key-leases.js';
import {
  BLOCKS,
  BY,
  endOfTopic,
  EXISTS,
  NEVER,
  NOW,
  OUTBOX,
  OUTBOX_SET,
  OUTBOX_STATE,
  PARTITIONS,
  queuedIn,
  RANKS,
} from './layout.js';
import { LeaseDocument } from './lease-document.js';
import type { Statements } from './statements.js';

const WHAT = 'counting the messages of topics';
const PARTITION = { $in: Array.from({ length: PARTITIONS }, (_, partition) => partition) };
/** Matches the queued messages in each range of the index of keys. */
export const LANES: Document = { partition: PARTITION, rank: { $in: RANKS } };
const SHELVES = {
  scheduled: { hint: BY.topicDue, filter: { dueAt: EXISTS } },
  dead: { hint: BY.topicDead, filter: { diedAt: EXISTS } },
};
/** In the order of their weight: a key has the heaviest hold of its messages. */
const HOLDS = ['free', 'limit', 'pause', 'dead-key'];

/** The index and the filter for the messages of a topic. */
export function messagesOn(
  shelf: Shelf,
  topic: string,
): { readonly hint: string; readonly filter: Document } {
  if (shelf !== 'queued') return { hint: SHELVES[shelf].hint, filter: { topic, ...SHELVES[shelf].filter } };
  return { hint: BY.key, filter: queuedIn(topic) };
}

/** See `QueueStore.topics`. It steps through an index from each topic to the next. */
export async function topicsOn(statements: Statements, shelf: Shelf): Promise<string[]> {
  const topics: string[] = [];
  while (topics.length < MAX_QUEUES) {
    const after = topics.at(-1) ?? '';
    const [hint, filter, order] =
      shelf === 'queued'
        ? [BY.key, { ...LANES, line: { $gt: endOfTopic(after) } }, { line: 1 }]
        : [SHELVES[shelf].hint, { ...SHELVES[shelf].filter, topic: { $gt: after } }, { topic: 1 }];
    const first = [{ $match: filter }, { $sort: order }, { $limit: 1 }, { $project: { topic: 1 } }];
    const [found] = await statements.aggregate<{ topic: string }>(WHAT, hint, first);
    if (found === undefined) break;
    topics.push(found.topic);
  }
  return topics;
}

/** The counts of one part. */
export function queueStore(statements: Statements): QueueStore {
  const { handle, timeoutMs, signal } = statements;
  return {
    reports: workerReports(handle, OUTBOX_SET, OUTBOX_STATE, { timeoutMs, signal }),
    async hasWork() {
      const any = [{ $limit: 1 }, { $project: { _id: 1 } }];
      // This process's clock is good enough for a hint.
      const due = { partition: PARTITION, dueAt: { $lte: handle.runtime.now() } };
      const found = await statements.aggregate(WHAT, BY.queue, [
        ...[{ $match: LANES }, ...any],
        { $unionWith: { coll: OUTBOX, pipeline: [{ $match: due }, ...any] } },
      ]);
      return found.length > 0;
    },
    relays: async () => (await new LeaseDocument(statements).read()).liveRelays,
    async topics(shelf) {
      if (shelf === 'queued') await statements.catchUp();
      return topicsOn(statements, shelf);
    },
    async count(shelf, topic, dueOnly) {
      const { hint, filter } = messagesOn(shelf, topic);
      const due = shelf === 'scheduled' &&
        dueOnly && { dueAt: { $lte: await handle.serverTime({ timeoutMs }) } };
      return statements.aggregate<MessageGroup>(WHAT, hint, [
        { $match: { ...filter, ...due } },
        { $limit: QUEUE_CAP },
        ...holdsOn(shelf, topic),
        {
          $group: {
            _id: '$hold',
            count: { $sum: '$n' },
            failed: { $sum: '$failed' },
            oldestAt: { $min: '$since' },
          },
        },
        { $set: { hold: '$_id', now: NOW } },
      ]);
    },
  };
}

/** The stages that make `hold`, `n`, `failed` and `since` of some messages. */
function holdsOn(shelf: Shelf, topic: string): Document[] {
  if (shelf === 'dead') return [{ $set: { hold: 'dead', n: 1, since: '$diedAt' } }];
  if (shelf === 'scheduled')
    return [
      { $set: { hold: { $cond: [{ $lte: ['$dueAt', NOW] }, 'free', 'scheduled'] }, n: 1, since: '$dueAt' } },
    ];
  const weight = { $cond: ['$limitId', 1, { $cond: [{ $lt: ['$until', NEVER] }, 2, 3] }] };
  const blocks = [
    { $match: { topic, ...BLOCKS } },
    { $limit: QUEUE_CAP },
    { $match: NOT_LEASED },
    { $project: { line: 1, weight } },
  ];
  const failed = { $cond: [{ $gt: ['$attempts', 0] }, 1, 0] };
  return [
    { $project: { line: 1, n: { $literal: 1 }, failed, since: { $toDouble: '$createdAt' } } },
    { $unionWith: { coll: OUTBOX, pipeline: blocks } },
    {
      $group: {
        _id: '$line',
        ...{
          n: { $sum: '$n' },
          failed: { $sum: '$failed' },
          since: { $min: '$since' },
          weight: { $max: '$weight' },
        },
      },
    },
    { $match: { n: { $gt: 0 } } },
    { $set: { hold: { $arrayElemAt: [HOLDS, { $ifNull: ['$weight', 0] }] } } },
  ];
}
