/** Messages that wait for a limit, and messages that a later one may replace. */
import { type DedupeRow, DedupeState, type DedupeStore, type ParkedKeyStore } from '@quorate/outbox/internal';
import type { AnyBulkWriteOperation } from 'mongodb';
import { AS_STORED } from './kept-values.js';
import { BLOCKS, BY, EXISTS, type MessageDocument, NOW, numberOf } from './layout.js';
import { addressOf, fetchedOf } from './pages.js';
import type { Statements } from './statements.js';

type Write = AnyBulkWriteOperation<MessageDocument>;
type WithDedupeKey = MessageDocument &
  Required<Pick<MessageDocument, 'dedupe' | 'dedupeSeq' | 'dedupeState'>> & { isDue: boolean };
type Noted = DedupeRow & Pick<MessageDocument, '_id' | 'partition'>;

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

/** The notes on dedupe keys are fields of the messages. */
export function dedupeNotes(statements: Statements): DedupeStore {
  const set = (
    rows: readonly DedupeRow[],
    fields: Pick<MessageDocument, 'dedupeState' | 'dedupePinned'>,
  ): Write[] =>
    (rows as readonly Noted[]).map(({ _id, partition }) => ({
      updateOne: {
        filter: { _id, partition, dedupe: EXISTS },
        update: { $set: fields },
        hint: '_id_',
      },
    }));
  return {
    async read(names) {
      const isWanted = [
        { dedupeState: { $ne: DedupeState.replaced } },
        { dedupeToken: { $in: [null, ...names.map(({ token }) => token)] } },
      ];
      const notes = { dedupe: 1, dedupeSeq: 1, dedupeState: 1, dedupeToken: 1, dedupePinned: 1 };
      const found = await statements.aggregate<WithDedupeKey>('reading dedupe keys', BY.dedupe, [
        { $match: { dedupe: { $in: [...new Set(names.map(({ hash }) => hash))] }, $or: isWanted } },
        { $project: { partition: 1, id: 1, ...notes, isDue: { $lte: [{ $ifNull: ['$dueAt', 0] }, NOW] } } },
        { $sort: { dedupeSeq: 1, _id: 1 } },
      ]);
      return found.map(({ _id, partition, id, isDue, ...note }): Noted => ({
        ...{ _id, partition, id, isDue },
        hash: note.dedupe,
        token: note.dedupeToken ?? '',
        seq: numberOf(note.dedupeSeq),
        state: note.dedupeState,
        isPinned: note.dedupePinned === true,
      }));
    },
    mark: ({ fetched, replaced, pinned }) =>
      write(statements, 'noting replaced messages', [
        ...set(pinned, { dedupePinned: true }),
        ...set(fetched, { dedupeState: DedupeState.fetched }),
        ...set(replaced, { dedupeState: DedupeState.replaced }),
      ]),
  };
}

async function write(statements: Statements, what: string, writes: readonly Write[]): Promise<void> {
  if (writes.length > 0)
    await statements.run(what, (o) => statements.messages.bulkWrite(writes, { ...o, ordered: true }));
}
