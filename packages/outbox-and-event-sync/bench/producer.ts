// The price for the producer: transactions that publish one message, against transactions that insert a plain row.
import { createOutbox, type OutboxOptions } from '@quorate/outbox-and-event-sync';
import type { SqlTransaction } from '@quorate/sql';
import { db, interleaved, keyOf, LOG, PAYLOAD, perSecond, printRates, scaled, withSlot } from './stage.js';

export async function producer(): Promise<void> {
  for (const connections of [1, 8]) {
    const count = scaled(connections === 1 ? 300 : 800);
    const rateOf = (work: (tx: SqlTransaction, key: string) => Promise<unknown>) => () => {
      let next = 0;
      const lane = async (): Promise<void> => {
        while (next < count) {
          const key = keyOf(next++);
          await db.transaction((tx) => work(tx, key));
        }
      };
      return perSecond(count, () => Promise.all(Array.from({ length: connections }, lane)));
    };
    const publishing = (options: OutboxOptions) => {
      const outbox = createOutbox(options);
      return rateOf((tx, key) => outbox.publish(tx, { topic: 'bench', key, payload: PAYLOAD }));
    };
    const rates = await withSlot(() =>
      interleaved(9, {
        'plain row': rateOf((tx) =>
          tx.query('insert into raw (payload) values ($1)', [JSON.stringify(PAYLOAD)]),
        ),
        table: publishing({}),
        log: publishing({ slot: LOG.slot }),
        'table, numbered': publishing({ numbered: true }),
      }),
    );
    printRates(`Transactions, ${connections} at a time`, rates);
  }
}
