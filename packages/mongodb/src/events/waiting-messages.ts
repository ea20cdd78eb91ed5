/** Messages that wait for a limit, and messages that a later one may replace. */
import { type DedupeRow, DedupeState, type DedupeStore, type ParkedKeyStore } from '@quorate/outbox/internal';
import type { AnyBulkWriteOperation } from 'mongodb';
import { AS_STORED } from './kept-values.js';
import { BLOCKS, BY, EXISTS, type MessageDocument, NOW, numberOf } from './layout.js';
import { addressOf, fetchedOf } from './pages.js';
import type { Statements } from './statements.js';

type Write = AnyBulkWriteOperation<MessageDocument>;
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
  const setState = (rows: readonly DedupeRow[], dedupeState: number): Write[] =>
    (rows as readonly Noted[]).map(({ _id, partition }) => ({
      updateOne: {
        filter: { _id, partition, dedupe: EXISTS },
        update: { $set: { dedupeState } },
        hint: '_id_',
      },
    }));
  return {
    async lines(hashes) {
      const found = await statements.aggregate<Required<MessageDocument>>('reading dedupe keys', BY.dedupe, [
        { $match: { dedupe: { $in: hashes } } },
        { $project: { partition: 1, id: 1, dedupe: 1, dedupeSeq: 1, dedupeState: 1 } },
        { $sort: { dedupeSeq: 1, _id: 1 } },
      ]);
      const lines = new Map<string, Noted[]>(hashes.map((hash) => [hash, []]));
      for (const { _id, partition, id, dedupe, dedupeSeq, dedupeState } of found)
        lines.get(dedupe)?.push({ _id, partition, id, seq: numberOf(dedupeSeq), state: dedupeState });
      return lines;
    },
    mark: (fetched, replaced) =>
      write(statements, 'noting replaced messages', [
        ...setState(fetched, DedupeState.fetched),
        ...setState(replaced, DedupeState.replaced),
      ]),
  };
}

async function write(statements: Statements, what: string, writes: readonly Write[]): Promise<void> {
  if (writes.length > 0)
    await statements.run(what, (o) => statements.messages.bulkWrite(writes, { ...o, ordered: true }));
}
