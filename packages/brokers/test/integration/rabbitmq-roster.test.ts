// @tier slow
import { createBrokerLink } from '@quorate/brokers';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { service } from '@quorate/testing';
import { connect, type Options } from 'amqplib';
import Database from 'better-sqlite3';
import { expect, it, onTestFinished } from 'vitest';
import { newName } from './broker-messages.js';

const url = await service('rabbitmq');

it('makes no dead letters when replicas start, and still refuses another environment', async () => {
  const [admin, dead, name] = [await connect(url), newName(), newName()];
  onTestFinished(() => admin.close());
  const channel = await admin.createChannel();
  await channel.assertQueue(dead, { exclusive: true });
  // A policy would do the same, but to the queues of all other tests too.
  async function connectWithDeadLetters() {
    const connection = await connect(url);
    const create = connection.createConfirmChannel.bind(connection);
    connection.createConfirmChannel = async () => {
      const made = await create();
      const assertQueue = made.assertQueue.bind(made);
      made.assertQueue = (queue: string, options?: Options.AssertQueue) =>
        assertQueue(queue, { ...options, deadLetterExchange: '', deadLetterRoutingKey: dead });
      return made;
    };
    return connection;
  }
  async function start(exchange: string) {
    const db = sqliteDatabase(new Database(':memory:'));
    for (const schema of [outboxSchema, inboxSchema]) await migrate(db, schema);
    const broker = rabbitmqBroker(connectWithDeadLetters, { exchange });
    const options = { db, broker, service: name, onError: () => undefined };
    const relay = createBrokerLink({ ...options, subscribes: { order: () => undefined } }).createRelay();
    onTestFinished(() => relay.close().then(() => broker.close()));
    await relay.start();
  }
  await start(name);
  await start(name);
  await expect(start(newName())).rejects.toMatchObject({ code: 'GROUP_TAKEN' });
  expect(await channel.checkQueue(dead)).toMatchObject({ messageCount: 0 });
});
