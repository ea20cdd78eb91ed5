/** Messages that wait for a limit, and messages that a later one may replace. */
import {
  type DedupeRow,
  DedupeState,
  type DedupeStore,
  type KeyHead,
  type Leases,
  type ParkedKeyStore,
  type QueuedKey,
  type Signs,
} from '@quorate/outbox/internal';
import type { AnyBulkWriteOperation } from 'mongodb';
import { AS_STORED } from './kept-values.js';
import { NOT_LEASED } from './key-leases.js';
import { BLOCKS, BY, EXISTS, lineOf, type MessageDocument, NOW, numberOf } from './layout.js';
import { addressOf, fetchedOf, SNAPSHOT } from './pages.js';
import type { Statements } from './statements.js';

type Write = AnyBulkWriteOperation<MessageDocument>;
type WithDedupeKey = MessageDocument &
  Required<Pick<MessageDocument, 'dedupe' | 'dedupeSeq' | 'dedupeState'>> & { isDue: boolean };
type Noted = DedupeRow & Pick<MessageDocument, '_id' | 'partition'>;

const DEDUPE_WHAT = 'reading dedupe keys';

/** A parked message blocks its key, and names its limit. */
export function parkedKeys<T extends object>(statements: Statements): ParkedKeyStore<T> {
  const { messages } = statements;
  const what = 'reading messages that wait for a limit';
  return {
    async buckets(topic, partitions) {
      // The Stable API has no `distinct`. The empty bound lets the server step from one limit to the next.
      const found = await statements.aggregate<{ _id: string }>(what, BY.limit, [
        { $match: { topic, limitId: { $gt: '' }, partition: { $in: partitions } } },
        { $group: { _id: '$limitId' } },
      ]);
      return found.map(({ _id }) => _id);
    },
    async read(topic, limitId, partitions, limit, leases) {
      const filter = { topic, limitId, partition: { $in: partitions }, ...BLOCKS };
      const options = { ...AS_STORED, hint: BY.limit, sort: { rank: 1, seq: 1 }, limit } as const;
      const found = await statements.run(what, (o) => messages.find(filter, { ...o, ...options }).toArray());
      return found.map((document) => fetchedOf<T>(document, leases));
    },
    count: (topic, limit) =>
      statements.run(what, (o) =>
        messages.countDocuments({ topic, limitId: { $gt: '' } }, { ...o, hint: BY.limit, limit }),
      ),
    free: (topics, partitions) => {
      const filter = {
        ...(topics !== null && { topic: { $in: topics } }),
        limitId: { $gt: '' },
        partition: { $in: partitions },
      };
      return write(statements, 'freeing parked messages', [
        { updateMany: { filter, update: [{ $unset: ['limitId', 'until'] }], hint: BY.limit } },
      ]);
    },
    async heads(topic, keys, depth, leases) {
      const heads: KeyHead<T>[] = [];
      for (const key of keys) heads.push(...(await readKey<T>(statements, topic, key, depth, leases)));
      return heads;
    },
    change: (freed, parked) =>
      write(statements, 'parking messages', [
        ...freed.map(addressOf).map(({ _id, partition }) => ({
          updateOne: {
            filter: { _id, partition, limitId: EXISTS },
            update: [{ $unset: ['limitId', 'until'] }],
            hint: '_id_',
          },
        })),
        ...parked.map(({ fetched, bucketId, forMs }) => {
          const { _id, partition } = addressOf(fetched);
          const filter = { _id, partition, rank: EXISTS, $nor: [BLOCKS] };
          const update = [
            { $set: { limitId: { $literal: bucketId }, until: { $add: [NOW, Math.ceil(forMs)] } } },
          ];
          return { updateOne: { filter, update, hint: '_id_' } };
        }),
      ]),
  };
}

/** Reads the first messages of a key and its block from one snapshot, as a page does. */
async function readKey<T extends object>(
  statements: Statements,
  topic: string,
  { partition, priority, key }: QueuedKey,
  limit: number,
  leases: Leases,
): Promise<KeyHead<T>[]> {
  const [what, line] = ['reading the messages of a key', lineOf(topic, key)];
  const session = statements.handle.own.client.startSession({ snapshot: true });
  try {
    const options = { ...SNAPSHOT, ...AS_STORED, session, hint: BY.key, sort: { seq: 1 }, limit } as const;
    const found = await statements.run(what, (o) =>
      statements.messages.find({ partition, rank: 1 - priority, line }, { ...o, ...options }).toArray(),
    );
    // The block of a failure has no limit, and so comes first.
    const [block] = await statements.aggregate<{ limitId?: string; ms: number }>(
      what,
      BY.block,
      [
        { $match: { partition, line, ...BLOCKS } },
        { $project: { limitId: 1, ms: { $subtract: ['$until', NOW] } } },
        { $sort: { limitId: 1 } },
      ],
      { ...SNAPSHOT, session },
    );
    return found.map((document) => ({
      fetched: fetchedOf<T>(document, leases),
      blockedMs: block?.ms ?? 0,
      parkedFor: block?.limitId,
    }));
  } finally {
    await session.endSession();
  }
}

/** The notes on dedupe keys are fields of the messages. */
export function dedupeNotes(statements: Statements, signs: Signs): DedupeStore {
  const set = (
    rows: readonly DedupeRow[],
    fields: Pick<MessageDocument, 'dedupeState' | 'dedupePinned'>,
    onlyIf: { readonly dedupeState?: number } = {},
  ): Write[] =>
    (rows as readonly Noted[]).map(({ _id, partition }) => ({
      updateOne: {
        filter: { _id, partition, dedupe: EXISTS, ...onlyIf },
        update: { $set: fields },
        hint: '_id_',
      },
    }));
  return {
    lines: (hashes, tokens = []) => readLines(statements, hashes, tokens),
    standIns: (topic, partitions, most) =>
      statements.aggregate<QueuedKey>(DEDUPE_WHAT, BY.dedupeToken, [
        {
          $match: {
            topic,
            dedupe: EXISTS,
            dedupePinned: true,
            dedupeState: DedupeState.waiting,
            partition: { $in: partitions },
          },
        },
        { $sort: { dedupeSeq: -1 } },
        { $limit: most },
        { $project: { partition: 1, priority: 1, key: 1 } },
      ]),
    unblockReplaced(partitions) {
      // The next page that meets such a block sets it again.
      signs.dedupeKeys = false;
      return unblockReplaced(statements, partitions);
    },
    mark: (fetched, replaced, pinned = []) =>
      write(statements, 'noting replaced messages', [
        ...set(pinned, { dedupePinned: true }),
        ...set(fetched, { dedupeState: DedupeState.fetched }, { dedupeState: DedupeState.waiting }),
        ...set(replaced, { dedupeState: DedupeState.replaced }),
      ]),
  };
}

async function readLines(
  statements: Statements,
  hashes: readonly string[],
  tokens: readonly string[],
): Promise<Map<string, Noted[]>> {
  const notes = { dedupe: 1, dedupeSeq: 1, dedupeState: 1, dedupeToken: 1, dedupePinned: 1 };
  const read = (hint: string, filter: object): Promise<WithDedupeKey[]> =>
    statements.aggregate<WithDedupeKey>(DEDUPE_WHAT, hint, [
      { $match: { dedupe: { $in: hashes }, ...filter } },
      { $project: { partition: 1, id: 1, ...notes, isDue: { $lte: [{ $ifNull: ['$dueAt', 0] }, NOW] } } },
      { $sort: { dedupeSeq: 1, _id: 1 } },
    ]);
  // In this order, so that a message that is replaced meanwhile is not missed by both reads.
  const open = await read(BY.dedupeState, { dedupeState: { $lt: DedupeState.replaced } });
  const replaced = await read(BY.dedupeToken, {
    dedupePinned: { $in: [null, true] },
    dedupeToken: { $in: [null, ...tokens] },
    dedupeState: DedupeState.replaced,
  });
  const found = new Map([...open, ...replaced].map((document) => [document._id, document]));
  const lines = new Map(hashes.map((hash) => [hash, [] as Noted[]]));
  for (const { _id, partition, id, isDue, ...note } of found.values())
    lines.get(note.dedupe)?.push({
      ...{ _id, partition, id, isDue },
      token: note.dedupeToken ?? '',
      seq: numberOf(note.dedupeSeq),
      state: note.dedupeState,
      isPinned: note.dedupePinned === true,
    });
  for (const line of lines.values()) line.sort((a, b) => a.seq - b.seq);
  return lines;
}

/** See `DedupeStore.unblockReplaced`. */
async function unblockReplaced(statements: Statements, partitions: readonly number[]): Promise<number> {
  const read = (hint: string, filter: object): Promise<WithDedupeKey[]> =>
    statements.aggregate<WithDedupeKey>(DEDUPE_WHAT, hint, [
      { $match: { partition: { $in: partitions }, ...filter } },
      { $project: { partition: 1, line: 1, dedupe: 1, dedupeSeq: 1, diedAt: 1 } },
      { $sort: { dedupeSeq: 1 } },
    ]);
  const hasFailed = { limitId: { $exists: false }, ...NOT_LEASED };
  const failed = await read(BY.block, { ...BLOCKS, ...hasFailed, dedupe: EXISTS });
  if (failed.length === 0) return 0;
  const waiting = await read(BY.dedupeState, {
    dedupe: { $in: failed.map(({ dedupe }) => dedupe) },
    dedupeState: DedupeState.waiting,
  });
  const latest = new Map(waiting.map(({ dedupe, line, dedupeSeq }) => [dedupe + line, numberOf(dedupeSeq)]));
  const update = { $set: { dedupeState: DedupeState.replaced }, $unset: { until: 1 } } as const;
  const writes = failed
    .filter(({ dedupe, line, dedupeSeq }) => (latest.get(dedupe + line) ?? 0) > numberOf(dedupeSeq))
    .map(({ _id, partition, diedAt }): Write =>
      diedAt === undefined
        ? { updateOne: { filter: { _id, partition, rank: EXISTS, ...hasFailed }, update, hint: '_id_' } }
        : { deleteOne: { filter: { _id, partition, diedAt: EXISTS }, hint: '_id_' } },
    );
  await write(statements, 'ending the blocks of replaced messages', writes);
  return writes.length;
}

async function write(statements: Statements, what: string, writes: readonly Write[]): Promise<void> {
  if (writes.length > 0)
    await statements.run(what, (o) => statements.messages.bulkWrite(writes, { ...o, ordered: true }));
}
