// Producers, relays and consumers beside their peers, on a server that is `DELAY_MS` away: `npm run bench -- costs`.
import { createBatchInbox, createInbox, createOutbox, inboxSchema } from '@quorate/outbox-and-event-sync';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { migrate, type SqlTransaction } from '@quorate/sql';
import { median, ratio, readable, reportNote, reportTable } from '@quorate/testing/bench';
import { openPeers } from './peers.js';
import {
  BATCH,
  type Contender,
  db,
  DELAY_MS,
  drainRate,
  fill,
  interleaved,
  JSON_PAYLOAD,
  keyOf,
  MESSAGES,
  PAYLOAD,
  perSecond,
  pool,
  printRates,
  server,
  tableRelay,
} from './stage.js';

const FAR = `${DELAY_MS} ms added to each round trip`;
/** Slow contenders get a shorter backlog, so that the run stays short. */
const backlogOf = (name: string): number =>
  Math.ceil(MESSAGES / (name.startsWith('BullMQ') ? 40 : name.startsWith('pg-boss') ? 4 : 1));
let ids = 0;
const nextId = (): string => `m${ids++}`;

/** The rate of `call`, which does `size` things, when each call waits for the one before. */
const inSequence =
  (call: () => Promise<unknown>, size = 1) =>
  (): Promise<number> =>
    perSecond(40 * size, async () => {
      for (let n = 0; n < 40; n++) await call();
    });

const insert = (tx: SqlTransaction): Promise<unknown> =>
  tx.query('insert into raw (payload) values ($1)', [JSON_PAYLOAD]);
const inserting = (more: (tx: SqlTransaction) => Promise<unknown>) =>
  inSequence(() => db.transaction((tx) => insert(tx).then(() => more(tx))));

async function transactions(): Promise<void> {
  await migrate(db, inboxSchema);
  await pool.query('create table seen (id text primary key)');
  const [outbox, inbox, batch] = [
    createOutbox(),
    createInbox({ consumer: 'c' }),
    createBatchInbox({ consumer: 'c' }),
  ];
  const work = async (tx: SqlTransaction): Promise<void> => {
    await insert(tx);
  };
  const rates = await interleaved(3, {
    'one insert': inSequence(() => db.transaction(insert)),
    'and outbox.publish': inserting((tx) =>
      outbox.publish(tx, { topic: 'bench', key: keyOf(ids++), payload: PAYLOAD }),
    ),
    'and a mark against duplicates, by hand': inserting((tx) =>
      tx.query('insert into seen values ($1) on conflict do nothing', [nextId()]),
    ),
    'under inbox.once': inSequence(() => db.transaction((tx) => inbox.once(tx, nextId(), () => work(tx)))),
    'under inbox.transaction': inSequence(() => inbox.transaction(db, nextId(), work)),
    'under a batch inbox, 100 messages with one insert': inSequence(
      () => batch.transaction(db, Array.from({ length: 100 }, nextId), work),
      100,
    ),
  });
  printRates(`Transactions in sequence, ${FAR}`, rates);
  await pool.query('truncate outbox_message');
}

async function backlogs(peers: Record<string, Contender>): Promise<void> {
  await migrate(db, queueSchema);
  await using broker = postgresBroker(db);
  await broker.declare(['bench'], 'group');
  const consumer: Contender = {
    send: (keys) =>
      broker.publish(
        keys.map((key) => ({
          id: nextId(),
          topic: 'bench',
          key,
          payload: PAYLOAD,
          headers: {},
          createdAt: 0,
          attempts: 0,
          partition: 0,
          seq: 0,
        })),
        new AbortController().signal,
      ),
    async consume(handled) {
      // Room for a batch like those of the peers, and for the one before it.
      const subscription = await broker.subscribe(['bench'], 'group', handled, { maxInFlight: 2 * BATCH });
      return () => subscription.close();
    },
  };
  const contenders = { relay: tableRelay, 'consumer of the PostgreSQL broker': consumer, ...peers };
  const rates = await interleaved(
    3,
    Object.fromEntries(
      Object.entries(contenders).map(([name, contender]) => [
        name,
        async () => {
          await fill(contender, backlogOf(name));
          // Some peers get bad plans without statistics.
          await pool.query('analyze');
          return drainRate(contender.consume, backlogOf(name));
        },
      ]),
    ),
  );
  const [best] = Object.keys(peers)
    .map((name) => rates[name] ?? [])
    .sort((a, b) => median(b) - median(a));
  reportTable(
    `Draining a backlog, ${FAR}`,
    Object.fromEntries(
      Object.entries(rates).map(([name, own]) => [
        name,
        {
          messages: backlogOf(name),
          'per second': readable(median(own)),
          ...(best && { 'of the best peer': ratio(own, best).toFixed(2) }),
        },
      ]),
    ),
  );
}

const { pings } = await interleaved(3, { pings: inSequence(() => pool.query('select 1')) });
reportNote(`Through the delay, \`select 1\` takes ${(1_000 / median(pings)).toFixed(2)} ms.`);
await transactions();
{
  await using peers = await openPeers();
  await backlogs(peers.all);
}
await pool.end();
await server.stop();
