/** The waiting messages, for a link to a broker. */
import type { MessageTable, PublishStore } from '@quorate/outbox/internal';
import type { Transaction } from '../open-transaction.js';
import { BY, EXISTS, OUTBOX, queuedIn } from './layout.js';
import type { Statements } from './statements.js';

const WHAT = 'reading the outbox';

/** The table of a database. */
export function messageTable(statements: Statements, publish: PublishStore<Transaction>): MessageTable {
  return {
    insert: (tx, rows) => publish.insert(publish.transactionOf(tx), rows, false),
    async store(rows, signal, relay) {
      await statements.handle.transaction((tx) => publish.insert(tx, rows, false), { signal });
      relay?.wake();
    },
    async countReady(topics) {
      let count = 0;
      for (const topic of topics) count += await countReady(statements, topic);
      return count;
    },
    async hasPending(topic) {
      const first = [{ $match: queuedIn(topic) }, { $limit: 1 }, { $project: { _id: 1 } }];
      return (await statements.aggregate(WHAT, BY.key, first)).length > 0;
    },
  };
}

/** A key does not count while one of its messages, queued or dead, has an `until`. */
async function countReady(statements: Statements, topic: string): Promise<number> {
  const blocks = [{ $match: { topic, until: EXISTS } }, { $project: { line: 1, blocks: { $literal: 1 } } }];
  const [counted] = await statements.aggregate<{ n: number }>(WHAT, BY.key, [
    { $match: queuedIn(topic) },
    { $project: { _id: 0, line: 1 } },
    { $unionWith: { coll: OUTBOX, pipeline: blocks } },
    { $group: { _id: '$line', n: { $sum: 1 }, blocks: { $sum: '$blocks' } } },
    { $match: { blocks: 0 } },
    { $group: { _id: null, n: { $sum: '$n' } } },
  ]);
  return counted?.n ?? 0;
}
