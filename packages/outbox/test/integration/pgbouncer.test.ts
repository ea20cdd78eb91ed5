// @tier slow
import { createOutbox, createRelay, type Message, outboxEvents, type RelayErrorEvent } from '@quorate/outbox';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { isolated, service } from '@quorate/testing';
import pg from 'pg';
import { expect, it } from 'vitest';
import { Collector, outboxDatabase, QUICK_HEARTBEATS } from './support.js';

it('publishes and delivers in order through PgBouncer in transaction mode; only the listener needs a direct connection', async () => {
  await using direct = await outboxDatabase();
  await using pooler = await isolated('pgbouncer', { settings: { upstream: await service('postgres') } });
  const url = new URL(pooler.url);
  url.pathname = new URL(direct.url).pathname;
  const pool = new pg.Pool({ connectionString: url.href, max: 10 });
  pool.on('error', () => {});
  const db = pgDatabase(pool);
  const outbox = createOutbox();
  const arrived = new Collector<Message>();
  const errors = new Collector<RelayErrorEvent>();
  const stop = outboxEvents.error.subscribe((event) => errors.add(event));
  const listener = pgListener(direct.pool);
  const relays = [0, 1].map(() =>
    createRelay({
      db,
      listener,
      pollMs: 3_600_000,
      ...QUICK_HEARTBEATS,
      publish: (messages) => {
        arrived.add(...messages);
        return Promise.resolve(messages.map(() => 'published' as const));
      },
    }),
  );
  await Promise.all(relays.map((relay) => relay.start()));
  await pool.query('create table counter (key text primary key, n int not null)');
  await pool.query(`insert into counter values ('a', 0), ('b', 0), ('c', 0)`);
  await Promise.all(
    Array.from({ length: 150 }, (_, index) =>
      db.transaction(async (tx) => {
        const key = ['a', 'b', 'c'][index % 3] ?? '';
        const { rows } = await tx.query<{ n: number }>(
          'update counter set n = n + 1 where key = $1 returning n',
          [key],
        );
        await outbox.publish(tx, { topic: 't', key, payload: rows[0]?.n });
      }),
    ),
  );
  await arrived.count(150);
  for (const wanted of ['a', 'b', 'c'])
    expect(arrived.items.filter(({ key }) => key === wanted).map(({ payload }) => payload)).toEqual(
      Array.from({ length: 50 }, (_, index) => index + 1),
    );
  expect(errors.items).toEqual([]);
  stop();
  await Promise.all(relays.map((relay) => relay.close()));
  await listener.close();
  await pool.end();
});
