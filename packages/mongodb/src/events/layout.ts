/**
 * The collections of events and jobs.
 *
 * A message is one document from its publishing to its end, so every step of a relay changes single documents and needs no
 * transaction. One field tells its state, and puts it into that state's index:
 *
 *     dueAt ──due──▶ rank ──acknowledged──▶ deleted, or publishedAt
 *     scheduled      queued ◀──redriven──┐
 *                      └────given up──▶ diedAt
 *
 * A key is blocked while any of its messages has an `until` in the future. The locks and counters of keys are in the same
 * collection, so that one statement on one shard locks a key and writes its message.
 */
import type { Document, Timestamp } from 'mongodb';
import type { CollectionSet } from '../collections.js';
import type { KeptValue } from './kept-values.js';

export const OUTBOX = 'quorate_outbox';
/** The leases of the relays, their notes on crashes, the names of retained inboxes, and the ids of `onceForMs`. */
export const OUTBOX_STATE = 'quorate_outbox_state';
export const INBOX = 'quorate_inbox';
export const JOBS = 'quorate_job';
export const SCHEDULES = 'quorate_schedule';

/** Fixed for ever: a key's partition is its hash modulo this number. */
export const PARTITIONS = 16;
/** The ranks of the priorities high, normal and low. */
export const RANKS = [0, 1, 2];
/** The `until` of a dead letter that blocks its key. */
export const NEVER = Number.MAX_SAFE_INTEGER;
/** The server's clock in milliseconds, as an expression. A double, because messages are read without converting a `Long`. */
export const NOW = { $toDouble: '$$NOW' };
export const EXISTS = { $exists: true } as const;
/** Matches a message that blocks its key. */
export const BLOCKS = { until: EXISTS, $expr: { $gt: ['$until', NOW] } };

/** A message. Times that are numbers are milliseconds by the server's clock. */
export interface MessageDocument {
  _id: string;
  partition: number;
  /** A tick of the server's logical clock, drawn while the key was locked. */
  seq: Timestamp;
  id: string;
  topic: string;
  key: string;
  /** Topic and key in one text; see {@link lineOf}. */
  line: string;
  keyHash: number;
  priority: number;
  /** JSON, so that nothing in it is ever an operator. */
  payload: string;
  kept?: KeptValue[];
  /** JSON. */
  headers: string;
  attempts: number;
  createdAt: Date;
  rank?: number;
  dueAt?: number;
  diedAt?: number;
  /** `seq` as a number, for pages of dead letters. */
  deadSeq?: number;
  publishedAt?: number;
  until?: number;
  /** The last error, or the relay that leases its key. */
  reason?: string;
  /** Set from the start of an attempt until its verdict, if its topic is removable. */
  started?: true;
  /** The limit that it is parked for. */
  limitId?: string;
  /** The hash of its dedupe key. */
  dedupe?: string;
  /** Like `seq`, which changes when a scheduled message becomes due. */
  dedupeSeq?: Timestamp;
  dedupeState?: number;
  dedupeToken?: string;
  dedupePinned?: true;
  /** The end of its debounce. */
  latestAt?: number;
}

/** The names of the indexes of messages. Every query names its own, so that no plan depends on the backlog. */
export const BY = {
  queue: 'queue',
  key: 'key',
  ready: 'ready',
  block: 'block',
  limit: 'limit',
  due: 'due',
  topicDue: 'topic_due',
  topicBlock: 'topic_block',
  topicDead: 'topic_dead',
  dead: 'dead',
  deadId: 'dead_id',
  dedupe: 'dedupe',
  dedupeState: 'dedupe_state',
  dedupeToken: 'dedupe_token',
  published: 'published',
  publishedAt: 'published_at',
} as const;

const having = (field: keyof MessageDocument | 'onceUntil'): { partialFilterExpression: object } => ({
  partialFilterExpression: { [field]: EXISTS },
});

export const OUTBOX_SET: CollectionSet = {
  name: 'quorate_outbox',
  version: 4,
  collections: [
    {
      name: OUTBOX,
      shardKey: { partition: 'hashed' },
      indexes: [
        { name: BY.queue, key: { partition: 1, rank: 1, seq: 1 }, ...having('rank') },
        { name: BY.key, key: { partition: 1, rank: 1, line: 1, seq: 1 }, ...having('rank') },
        { name: BY.ready, key: { partition: 1, rank: 1, until: 1, line: 1, seq: 1 }, ...having('rank') },
        { name: BY.block, key: { line: 1 }, ...having('until') },
        {
          name: BY.limit,
          key: { topic: 1, limitId: 1, partition: 1, rank: 1, seq: 1 },
          ...having('limitId'),
        },
        { name: BY.due, key: { partition: 1, dueAt: 1, seq: 1 }, ...having('dueAt') },
        { name: BY.topicDue, key: { topic: 1, dueAt: 1 }, ...having('dueAt') },
        { name: BY.topicBlock, key: { topic: 1, until: 1 }, ...having('until') },
        { name: BY.topicDead, key: { topic: 1, diedAt: 1 }, ...having('diedAt') },
        { name: BY.dead, key: { partition: 1, deadSeq: 1, id: 1 }, ...having('diedAt') },
        { name: BY.deadId, key: { id: 1 }, ...having('diedAt') },
        { name: BY.dedupe, key: { dedupe: 1 }, ...having('dedupe') },
        { name: BY.dedupeState, key: { dedupe: 1, dedupeState: 1, dedupeSeq: 1 }, ...having('dedupe') },
        { name: BY.dedupeToken, key: { dedupePinned: 1, dedupeToken: 1, dedupe: 1 }, ...having('dedupe') },
        { name: BY.published, key: { seq: 1, _id: 1 }, ...having('publishedAt') },
        { name: BY.publishedAt, key: { publishedAt: 1 }, ...having('publishedAt') },
      ],
    },
    {
      name: OUTBOX_STATE,
      indexes: [{ name: 'once', key: { onceUntil: 1 }, expireAfterSeconds: 0, ...having('onceUntil') }],
    },
    { name: JOBS },
    { name: SCHEDULES, indexes: [{ name: BY.due, key: { dueAt: 1, _id: 1 } }] },
  ],
};

export const INBOX_SET: CollectionSet = {
  name: 'quorate_inbox',
  version: 1,
  collections: [
    { name: INBOX, shardKey: { _id: 'hashed' }, indexes: [{ name: 'age', key: { consumer: 1, at: 1 } }] },
  ],
};

/** The partition of a key's hash. */
export function partitionOf(keyHash: number): number {
  return (keyHash >>> 0) % PARTITIONS;
}

/** Sorts like the pair. Identifiers hold no control characters. */
export function lineOf(topic: string, key: string): string {
  return `${topic}\u0001${key}`;
}

/** Sorts after all keys of a topic, and before the next topic. */
export function endOfTopic(topic: string): string {
  return `${topic}\u0002`;
}

const TICKS_PER_SECOND = 2 ** 21;

/** A timestamp as a safe integer that never falls. */
export function numberOf(seq: Timestamp): number {
  return seq.t * TICKS_PER_SECOND + Math.min(seq.i, TICKS_PER_SECOND - 1);
}

/** The same items with those of a partition together, so that a router sends each shard few batches. */
export function byPartition<Item extends { readonly partition: number }>(items: readonly Item[]): Item[] {
  return items.toSorted((a, b) => a.partition - b.partition);
}

/** The partitions of some items, as a filter. */
export function inPartitionsOf(items: readonly { readonly partition: number }[]): { $in: number[] } {
  return { $in: [...new Set(items.map(({ partition }) => partition))] };
}

/** Matches the queued messages of a topic in the index of keys. */
export function queuedIn(topic: string): Document {
  return {
    partition: { $in: Array.from({ length: PARTITIONS }, (_, partition) => partition) },
    rank: { $in: RANKS },
    line: { $gt: lineOf(topic, ''), $lt: endOfTopic(topic) },
  };
}
