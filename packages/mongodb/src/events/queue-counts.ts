/** Counts the messages of each topic. Every pipeline follows an index, and stops at the cap. */
import type { MessageGroup, QueueStore, Shelf } from '@quorate/outbox/internal';
import { MAX_QUEUES, QUEUE_CAP } from '@quorate/runtime/internal';
import type { Document } from 'mongodb';
import { nameBatches, type NameCount } from '../name-batches.js';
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

type TopicGroup = MessageGroup & { readonly topic: string };

const IN_ONE_BATCH = { batchSize: 10_000 };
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

/** Up to `MAX_QUEUES` topics that have messages on a shelf. It steps through an index from each topic to the next. */
export async function topicsOn(statements: Statements, shelf: Shelf): Promise<string[]> {
  const topics: string[] = [];
  while (topics.length < MAX_QUEUES) {
    const first = [{ $limit: 1 }, { $project: { topic: 1 } }];
    const [found] = await readAfter<{ topic: string }>(statements, shelf, topics.at(-1) ?? '', first);
    if (found === undefined) break;
    topics.push(found.topic);
  }
  return topics;
}

/** Runs `stages` on the messages of the topics after a given one, in the order of their topics. */
function readAfter<Row extends Document>(
  statements: Statements,
  shelf: Shelf,
  after: string,
  stages: Document[],
): Promise<Row[]> {
  const [hint, filter, order] =
    shelf === 'queued'
      ? [BY.key, { ...LANES, line: { $gt: endOfTopic(after) } }, { line: 1 }]
      : [SHELVES[shelf].hint, { ...SHELVES[shelf].filter, topic: { $gt: after } }, { topic: 1 }];
  return statements.aggregate<Row>(
    WHAT,
    hint,
    [{ $match: filter }, { $sort: order }, ...stages],
    IN_ONE_BATCH,
  );
}

/** Counts topics that follow each other in the index. They share one cap. */
async function countTopics(
  statements: Statements,
  shelf: Shelf,
  topics: readonly string[],
  dueOnly: boolean,
): Promise<TopicGroup[]> {
  const { handle, timeoutMs } = statements;
  const [first = '', last = ''] = [topics[0], topics.at(-1)];
  const { hint, filter } = messagesOn(shelf, first);
  const all =
    shelf === 'queued' ? { line: { $gt: first, $lt: endOfTopic(last) } } : { topic: { $in: topics } };
  const due = shelf === 'scheduled' && dueOnly && { dueAt: { $lte: await handle.serverTime({ timeoutMs }) } };
  const sums = { count: { $sum: '$n' }, failed: { $sum: '$failed' }, oldestAt: { $min: '$since' } };
  const pipeline = [
    { $match: { ...filter, ...all, ...due } },
    { $limit: QUEUE_CAP },
    ...holdsOn(shelf, topics),
    { $group: { _id: { topic: '$topic', hold: '$hold' }, ...sums } },
    { $set: { topic: '$_id.topic', hold: '$_id.hold', now: NOW } },
  ];
  return statements.aggregate<TopicGroup>(WHAT, hint, pipeline, IN_ONE_BATCH);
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
    async countAll(shelf, dueOnly) {
      if (shelf === 'queued') await statements.catchUp();
      const groups: TopicGroup[] = [];
      const batches = nameBatches('topic', (after, stages) =>
        readAfter<NameCount>(statements, shelf, after, stages),
      );
      for await (const { names } of batches)
        groups.push(...(await countTopics(statements, shelf, names, dueOnly)));
      return groups;
    },
  };
}

/** The stages that make `hold`, `n`, `failed` and `since` of some messages. */
function holdsOn(shelf: Shelf, topics: readonly string[]): Document[] {
  if (shelf === 'dead') return [{ $set: { hold: 'dead', n: 1, since: '$diedAt' } }];
  if (shelf === 'scheduled')
    return [
      { $set: { hold: { $cond: [{ $lte: ['$dueAt', NOW] }, 'free', 'scheduled'] }, n: 1, since: '$dueAt' } },
    ];
  const weight = { $cond: ['$limitId', 1, { $cond: [{ $lt: ['$until', NEVER] }, 2, 3] }] };
  const blocks = [
    { $match: { topic: { $in: topics }, ...BLOCKS } },
    { $limit: QUEUE_CAP * topics.length },
    { $match: NOT_LEASED },
    { $project: { line: 1, weight } },
  ];
  const failed = { $cond: [{ $gt: ['$attempts', 0] }, 1, 0] };
  return [
    { $project: { topic: 1, line: 1, n: { $literal: 1 }, failed, since: { $toDouble: '$createdAt' } } },
    { $unionWith: { coll: OUTBOX, pipeline: blocks } },
    {
      $group: {
        _id: '$line',
        topic: { $max: '$topic' },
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
