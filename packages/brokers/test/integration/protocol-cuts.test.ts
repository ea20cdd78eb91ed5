// @tier slow
// From an outbox over RabbitMQ into an inbox, with one connection cut at a chosen point. chaos.test.ts cuts at random.
import type { ReceivedMessage } from '@quorate/brokers';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { createInbox, createRelay } from '@quorate/outbox';
import type { SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { service } from '@quorate/testing';
import { connect } from 'amqplib';
import pg from 'pg';
import { expect, it } from 'vitest';
import { message, NEVER, newName } from './broker-messages.js';
import { cuttingProxy } from './cutting-proxy.js';
import { useRelays } from '../../../outbox/test/integration/relay-fixture.js';
import { LONG_LEASE_MS } from '../../../outbox/test/integration/support.js';

const fixture = useRelays();
const QUIET = { onError: () => undefined };
const ANSWERED = ['connect', 'claim', 'publish', 'mark', 'handle', 'commit'];

it.each([
  ...ANSWERED.flatMap((step) => [
    { step, lost: 'request' },
    { step, lost: 'answer' },
  ]),
  { step: 'acknowledge', lost: 'request' },
])(
  'each message takes effect once and in order when the $lost of $step is cut off',
  async ({ step, lost }) => {
    const { db, url } = fixture.database;
    let cuts = 0;
    /** A way to a server. After `before` was called with the chosen step, it loses the next packet or the one after. */
    async function wayTo(server: string) {
      let packetsLeft: number | undefined;
      const proxy = await cuttingProxy(
        server,
        () => packetsLeft !== undefined && --packetsLeft === 0 && ++cuts > 0,
      );
      fixture.cleanup(() => proxy.close());
      const before = (next: string): void => {
        if (next === step) packetsLeft ??= lost === 'request' ? 1 : 2;
      };
      return { url: proxy.url, before };
    }
    async function database() {
      const way = await wayTo(url);
      const pool = new pg.Pool({ connectionString: way.url, max: 1, idleTimeoutMillis: 0 }).on(
        'error',
        () => {},
      );
      fixture.cleanup(() => pool.end());
      await pool.query('select 1');
      return { ...way, db: pgDatabase(pool) };
    }
    async function rabbitmq() {
      const way = await wayTo(await service('rabbitmq'));
      const broker = rabbitmqBroker(() => connect(way.url), { ...QUIET, queueType: 'classic' });
      fixture.cleanup(() => broker.close());
      return { ...way, broker };
    }
    const [claims, marks, effects] = [await database(), await database(), await database()];
    const [publisher, consumer] = [await rabbitmq(), await rabbitmq()];
    const topic = newName();

    await db.query('create table effect (at serial primary key, n int not null)');
    const inbox = createInbox({ consumer: topic });
    let handledFirst = 0;
    await consumer.broker.subscribe([topic], topic, async (received: ReceivedMessage) => {
      if (received.payload === 1) handledFirst++;
      await effects.db.transaction(async (tx) => {
        await inbox.once(tx, received, async () => {
          effects.before('handle');
          await tx.query('insert into effect (n) values ($1)', [received.payload]);
        });
        effects.before('commit');
      });
      consumer.before('acknowledge');
    });

    // Opens the connection, so that the next packet is a message.
    if (step !== 'connect') await publisher.broker.publish([message(newName(), 'k', 0)], NEVER);
    publisher.before('connect');
    const query: SqlDatabase['query'] = (text, values) => {
      const way = text.includes('from outbox_fetch_heads(')
        ? claims
        : text.includes('outbox_ack(')
          ? marks
          : undefined;
      way?.before(way === claims ? 'claim' : 'mark');
      return (way?.db ?? db).query(text, values);
    };
    await using relay = createRelay({
      ...QUIET,
      db: { dialect: 'postgres', query, transaction: db.transaction.bind(db), session: db.session.bind(db) },
      leaseMs: LONG_LEASE_MS,
      publish(messages, signal) {
        publisher.before('publish');
        return publisher.broker.publish(messages, signal);
      },
    });
    await fixture.publish({ topic, key: 'k', payload: 1 }, { topic, key: 'k', payload: 2 });
    await relay.start();
    await expect.poll(() => cuts).toBe(1);

    // All copies come before a later message of their key.
    await fixture.publish({ topic, key: 'k', payload: 3 });
    const applied = async () => (await db.query('select n from effect order by at')).rows.map(({ n }) => n);
    await expect.poll(applied).toEqual([1, 2, 3]);
    await expect.poll(() => fixture.outbox.status(db)).toMatchObject({ pending: 0, dead: 0 });
    if (step === 'acknowledge') expect(handledFirst).toBeGreaterThan(1);
  },
);
