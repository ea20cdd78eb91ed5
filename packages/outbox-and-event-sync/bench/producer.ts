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

/** For each server: how to drop the index, and how to ask for the bytes written to its log. */
const SERVERS = {
  postgres: {
    drop: 'drop index bare.outbox_message_key',
    logged: `select pg_current_wal_insert_lsn() - '0/0' as "Value"`,
  },
  mysql: {
    drop: 'drop index bare_outbox_message_key on bare_outbox_message',
    logged: `show global status like 'Innodb_os_log_written'`,
  },
};

/** The price of the index by which relays pass a clogged key. */
export async function keyIndex(): Promise<void> {
  await using database = await freshDatabase('mysql');
  const pool = createPool(database.url);
  reportTable('Publishing with the index by key, against publishing without it', {
    ...(await withAndWithout('PostgreSQL', db)),
    ...(await withAndWithout('MariaDB', mysqlDatabase(pool))),
  });
  await pool.end();
}

async function withAndWithout(
  name: string,
  server: SqlDatabase,
): Promise<Record<string, Record<string, string>>> {
  const { drop, logged } = SERVERS[server.dialect];
  const [indexed, bare] = [inSchema(server, 'indexed'), inSchema(server, 'bare')];
  for (const one of [indexed, bare]) await migrate(one, outboxSchema);
  await server.query(drop);
  const outbox = createOutbox();
  let next = 0;
  const compare = async (transactions: number, size: number): Promise<Record<string, string>> => {
    const message = () => ({ topic: 'bench', key: keyOf(next++), payload: PAYLOAD });
    const publish = async (to: SqlDatabase): Promise<void> => {
      for (let n = 0; n < transactions; n++)
        await to.transaction((tx) => outbox.publish(tx, Array.from({ length: size }, message)));
    };
    const logBytes = async (): Promise<number> => Number((await server.query(logged)).rows[0]?.['Value']);
    const bytesEach = async (to: SqlDatabase): Promise<number> => {
      const before = await logBytes();
      await publish(to);
      return Math.round(((await logBytes()) - before) / (transactions * size));
    };
    const rates = await interleaved(15, {
      indexed: () => perSecond(transactions, () => publish(indexed)),
      bare: () => perSecond(transactions, () => publish(bare)),
    });
    return {
      'rate, of that without': ratio(rates.indexed, rates.bare).toFixed(2),
      'bytes of log for a message': `${await bytesEach(indexed)}, against ${await bytesEach(bare)}`,
    };
  };
  return {
    [`${name}, one in a transaction`]: await compare(scaled(50), 1),
    [`${name}, ${BATCH} in a transaction`]: await compare(1, BATCH),
  };
}
