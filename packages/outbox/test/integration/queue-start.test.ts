// @tier slow
import { createRelay, type Message, outboxEvents, type RelaySettledEvent } from '@quorate/outbox';
import { randomId, systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { useRelays } from './relay-fixture.js';
import { Collector, QUICK_HEARTBEATS } from './support.js';

const fixture = useRelays({ twoPhase: true });
const { publish, relay, events, drained, cleanup } = fixture;

/** Enough for the start to move twice. */
const MANY = 12_000;

async function publishMany(): Promise<void> {
  for (let from = 0; from < MANY; from += 4_000)
    await publish(
      ...Array.from({ length: 4_000 }, (_, n) => ({ topic: 't', key: `k${String(n % 50)}`, payload: n })),
    );
}

/** A relay that collects the messages of the topic `late`. */
async function collectLate(): Promise<Collector<Message>> {
  const late = new Collector<Message>();
  const one = relay({
    owner: 'start',
    ...QUICK_HEARTBEATS,
    publish: (messages) => {
      late.add(...messages.filter(({ topic }) => topic === 'late'));
      return Promise.resolve(messages.map(() => 'published' as const));
    },
  });
  await one.start();
  return late;
}

/** Publishes messages of one key in one commit, with numbers on both sides of the start. */
const PASS_THE_START = `
  select outbox_publish('late', 'k', '1');
  select setval('outbox_message_seq_seq', 10000000);
  select outbox_publish('late', 'k', '2')`;

async function lowestStart(): Promise<number> {
  const { rows } = await fixture.database.pool.query<{ lowest: string }>(
    'select min(first_seq) as lowest from outbox_partition',
  );
  return Number(rows[0]?.lowest);
}

/** A move leaves partitions behind that still have messages, so it may take a second round. */
async function startMoves(settled: Collector<RelaySettledEvent>): Promise<void> {
  await expect
    .poll(() =>
      publishMany()
        .then(() => drained(settled))
        .then(lowestStart),
    )
    .toBeGreaterThan(5_000);
}

it('looks at the outbox begin behind the published messages, which an old snapshot keeps in the table', async () => {
  const analyst = await fixture.database.pool.connect();
  cleanup(() => {
    analyst.release(true);
  });
  await analyst.query('begin isolation level repeatable read');
  await analyst.query('select count(*) from outbox_message');
  const settled = events<RelaySettledEvent>(outboxEvents.settled, 'start');
  await collectLate();
  await startMoves(settled);
});

it('a message of a transaction that is open or prepared meanwhile is not passed over', async () => {
  const { pool } = fixture.database;
  const [open, prepared] = [await pool.connect(), await pool.connect()];
  cleanup(() => {
    for (const client of [open, prepared]) client.release(true);
  });
  for (const [client, key] of [[open, 'open'] as const, [prepared, 'prepared'] as const]) {
    await client.query('begin');
    await client.query(`select outbox_publish('late', $1, '{}')`, [key]);
  }
  const settled = events<RelaySettledEvent>(outboxEvents.settled, 'start');
  const late = await collectLate();
  await publishMany();
  await drained(settled);
  // The name has to be unique on the whole server.
  const name = `orders-${randomId(systemRuntime).slice(0, 8)}`;
  await prepared.query(`prepare transaction '${name}'`);
  await publishMany();
  await drained(settled);
  await open.query('commit');
  await late.count(1);
  await publishMany();
  await drained(settled);
  await prepared.query(`commit prepared '${name}'`);
  await late.count(2);
  expect(late.items.map(({ key }) => key)).toEqual(['open', 'prepared']);
});

it.each(['truncate outbox_message restart identity', 'alter table outbox_message alter seq restart'])(
  'keeps the order of messages whose numbers began anew and passed the old start: %s',
  async (reset) => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'start');
    const late = await collectLate();
    await startMoves(settled);
    await fixture.database.pool.query(`${reset}; ${PASS_THE_START}`);
    await late.count(1);
    expect(late.items.map(({ payload }) => payload)).toEqual([1, 2]);
  },
);

it('finds messages below the start when the numbers were set back without a trace', async () => {
  const settled = events<RelaySettledEvent>(outboxEvents.settled, 'start');
  const late = await collectLate();
  await startMoves(settled);
  await fixture.database.pool.query(`select setval('outbox_message_seq_seq', 1); ${PASS_THE_START}`);
  await late.count(2);
  expect(late.items.map(({ payload }) => payload).sort()).toEqual([1, 2]);
});

it('does not read the rows that an old snapshot keeps, also when the statistics say that the table is empty', async () => {
  const { db } = fixture.database;
  await db.transaction(
    async (analyst) => {
      await analyst.query('select 1');
      await publishMany();
      await db.query('delete from outbox_message');
      await db.query('analyze outbox_message');
      await publish(...Array.from({ length: 500 }, (_, payload) => ({ topic: 'late', payload })));
      // The server counts scans per transaction, so each statement of the relay gets one.
      const scanning: string[] = [];
      const query = <Row>(text: string, values?: readonly unknown[]) =>
        db.transaction(async (tx) => {
          const scans = async () =>
            (await tx.query(`select pg_stat_get_xact_numscans('outbox_message'::regclass) as n`)).rows[0]?.[
              'n'
            ];
          const before = await scans();
          const result = await tx.query<Row>(text, values);
          if ((await scans()) !== before) scanning.push(text);
          return result;
        });
      const one = createRelay({
        db: {
          dialect: 'postgres',
          query,
          transaction: db.transaction.bind(db),
          session: db.session.bind(db),
        },
        publish: (all) => Promise.resolve(all.map(() => 'published')),
      });
      await one.start();
      await expect.poll(() => fixture.outbox.status(db)).toMatchObject({ pending: 0 });
      await one.close();
      expect(scanning).toEqual([]);
    },
    { isolation: 'repeatable read' },
  );
});

it('reports a check for stranded messages that fails', async () => {
  await fixture.database.pool.query('drop function outbox_check_start');
  const errors: string[] = [];
  await relay({
    ...QUICK_HEARTBEATS,
    publish: { t: () => undefined },
    onError: ({ message }) => errors.push(message),
  }).start();
  await expect.poll(() => errors.join()).toMatch(/stranded messages.*outbox_check_start/);
});
