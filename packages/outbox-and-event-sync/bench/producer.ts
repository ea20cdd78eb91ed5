// The price for the producer: transactions that publish one message, against transactions that insert a plain row.
import { createOutbox, type OutboxOptions, outboxSchema } from '@quorate/outbox-and-event-sync';
import { inSchema, migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { freshDatabase } from '@quorate/testing';
import { ratio, reportTable } from '@quorate/testing/bench';
import { createPool } from 'mysql2/promise';
import {
  BATCH,
  db,
  interleaved,
  keyOf,
  LOG,
  PAYLOAD,
  perSecond,
  printRates,
  scaled,
  withSlot,
} from './stage.js';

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

/** The price of the index by which relays pass a clogged key. */
export async function keyIndex(): Promise<void> {
  await using database = await freshDatabase('mysql');
  const pool = createPool(database.url);
  reportTable('Publishing with the index by key, as a share of the rate without it', {
    PostgreSQL: await withAndWithout(db, 'drop index bare.outbox_message_key'),
    MariaDB: await withAndWithout(
      mysqlDatabase(pool),
      'drop index bare_outbox_message_key on bare_outbox_message',
    ),
  });
  await pool.end();
}

async function withAndWithout(server: SqlDatabase, dropIndex: string): Promise<Record<string, string>> {
  const [indexed, bare] = [inSchema(server, 'indexed'), inSchema(server, 'bare')];
  for (const one of [indexed, bare]) await migrate(one, outboxSchema);
  await server.query(dropIndex);
  const outbox = createOutbox();
  let next = 0;
  const share = async (transactions: number, size: number): Promise<string> => {
    const messages = () =>
      Array.from({ length: size }, () => ({ topic: 'bench', key: keyOf(next++), payload: PAYLOAD }));
    const rateOf = (one: SqlDatabase) => () =>
      perSecond(transactions, async () => {
        for (let n = 0; n < transactions; n++) await one.transaction((tx) => outbox.publish(tx, messages()));
      });
    const rates = await interleaved(15, { indexed: rateOf(indexed), bare: rateOf(bare) });
    return ratio(rates.indexed, rates.bare).toFixed(2);
  };
  return {
    [`${BATCH} in a transaction`]: await share(2, BATCH),
    'one in a transaction': await share(scaled(100), 1),
  };
}
