// @tier slow
// The table of days of maintenance, in test/maintenance, has the parts that go on. These are the ones that end.
import type { Socket } from 'node:net';
import { jetstream } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { createBrokerLink } from '@quorate/brokers';
import { natsBroker } from '@quorate/brokers/nats';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { isolated } from '@quorate/testing';
import { connect } from 'amqplib';
import Database from 'better-sqlite3';
import { it } from 'vitest';
import { message, NEVER, UNKNOWN } from './broker-messages.js';

it.concurrent(
  'names an alarm of RabbitMQ once, and leaves no socket open when it closes meanwhile',
  async ({ expect }) => {
    await using server = await isolated('rabbitmq', {
      settings: { 'vm_memory_high_watermark.absolute': '1' },
    });
    for (const settings of [{}, { recovery: true }]) {
      const [sockets, errors]: [Socket[], string[]] = [[], []];
      async function open() {
        const connection = await connect(server.url, settings);
        const channel = await connection.createChannel();
        sockets.push((channel.connection as unknown as { stream: Socket }).stream);
        return connection;
      }
      const broker = rabbitmqBroker(open, {
        namespace: 'staging',
        withoutSubscriber: 'drop',
        timeoutMs: 3_600_000,
        onError: (error) => errors.push(error.message),
      });
      const held = [1, 2].map((n) => broker.publish([message('placed', 'a', n)], NEVER));
      await expect.poll(() => broker.health().status).toBe('degraded');
      expect(broker.health().lastError?.message).toContain('alarm (low on memory)');
      expect(errors).toEqual([expect.stringContaining('alarm (low on memory)')]);

      await broker.close({ drainMs: 0 });
      expect(sockets.map(({ destroyed }) => destroyed)).toEqual([true]);
      expect(await Promise.all(held)).toMatchObject([[UNKNOWN], [UNKNOWN]]);
    }
  },
);

it.concurrent(
  'keeps an idle service degraded when its NATS client has given up, and names the option',
  async ({ expect }) => {
    await using server = await isolated('nats');
    const errors: string[] = [];
    const onError = (error: Error) => void errors.push(error.message);
    const open = () => connectNats({ servers: server.url, maxReconnectAttempts: 1, reconnectTimeWait: 10 });
    const [lost, closed] = [await open(), await open()];
    await using broker = natsBroker(jetstream(lost), { onError });
    await using other = natsBroker(jetstream(closed), { onError });
    const db = sqliteDatabase(new Database(':memory:'));
    for (const set of [outboxSchema, inboxSchema]) await migrate(db, set);
    await using relay = createBrokerLink({
      db,
      service: 'orders',
      broker,
      publishes: ['placed'],
    }).createRelay();
    await relay.start();

    // A connection that its owner closes is no failure.
    await closed.close();
    await server.shutDown();
    await lost.closed();
    const advice = /closed for good.*maxReconnectAttempts: -1/;
    await expect.poll(() => errors).toEqual([expect.stringMatching(advice)]);
    expect(relay.health()).toMatchObject({
      status: 'degraded',
      lastError: { message: expect.stringMatching(advice) },
    });
    expect(other.health().status).toBe('working');
    await expect(broker.publish([message('placed', 'a', 1)], NEVER)).rejects.toThrow(advice);
  },
);
