// @tier night
// Changes of topics, records of other producers, frozen processes and refused accounts, on three nodes under load.
import { fork } from 'node:child_process';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import type { ReceivedMessage } from '@quorate/brokers';
import { kafkaBroker, type KafkaBrokerOptions } from '@quorate/brokers/kafka';
import { createInbox, inboxSchema } from '@quorate/outbox';
import { describeError, sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { compiled } from '@quorate/testing';
import { inspect } from 'node:util';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { message, NEVER, newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { startLoad } from './kafka-load.js';
import { aclsOf, realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 30 });

const cluster = await realKafka({
  nodes: 3,
  accounts: { shop: 'secret' },
  settings: {
    'auto.create.topics.enable': 'false',
    'log.initial.task.delay.ms': '0',
    'log.retention.check.interval.ms': '1000',
    'log.cleaner.backoff.ms': '1000',
  },
});
const frozenMember = await compiled(join(import.meta.dirname, 'frozen-member.fixture.ts'));
const load = await startLoad(cluster);
afterAll(() => load.close().finally(() => cluster[Symbol.asyncDispose]()));

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, n) => from + n);
const recordsOf = (payloads: number[], partition = 0) =>
  payloads.map((n) => ({ partition, key: 'a', value: String(n) }));

async function scene(
  variant: string,
  { expect, onTestFinished }: TestContext,
  given: {
    settings?: Record<string, string>;
    options?: (topic: string) => KafkaBrokerOptions;
    password?: string;
  } = {},
) {
  const topic = newName();
  const operator = await operatorOf(cluster.brokers);
  onTestFinished(() => operator[Symbol.asyncDispose]());
  const { kafka, admin, producer, create, remove, configure } = operator;
  await create(topic, 1, given.settings);
  await expect.poll(() => admin.fetchTopicOffsets(topic)).toHaveLength(1);
  const [got, errors]: [ReceivedMessage[], string[]] = [[], []];
  const { password } = given;
  const client =
    password === undefined
      ? variantOf(variant, cluster.brokers)
      : variantOf(variant, cluster.saslBrokers, { account: { username: 'shop', password } });
  const broker = kafkaBroker(client, {
    onError: (error) => errors.push(describeError(error)),
    ...given.options?.(topic),
  });
  onTestFinished(() => broker.close({ drainMs: 0 }));
  const committed = async () =>
    (await admin.fetchOffsets({ groupId: topic, topics: [topic] }))[0]?.partitions[0]?.offset;
  return {
    ...{ topic, broker, got, errors, expect, kafka, admin, producer, create, remove, configure },
    payloads: () => [...new Set(got.map(({ payload }) => payload))],
    subscribe: () => broker.subscribe([topic], topic, (one) => got.push(one)),
    send: (payloads: number[], partition = 0) =>
      expect.poll(() => producer.send({ topic, messages: recordsOf(payloads, partition) })).toHaveLength(1),
    untilCommitted: (offset: number) => expect.poll(committed, { interval: 250 }).toBe(String(offset)),
  };
}

describe.concurrent.each(VARIANTS)('%s', (variant) => {
  it('reads a topic that was made again from its start, with new ids, and reports it', async (context) => {
    const { topic, remove, create, subscribe, send, untilCommitted, payloads, got, errors, expect } =
      await scene(variant, context, { options: () => ({ timestampIdsFrom: 0 }) });
    await subscribe();
    await send(range(0, 3));
    await untilCommitted(3);
    await remove(topic);
    await create(topic);
    await send(range(3, 10));
    await expect.poll(() => got.slice(-7).map(({ payload }) => payload)).toEqual(range(3, 10));
    expect(new Set(got.map(({ id }) => id)).size).toBe(payloads().length);
    await expect.poll(() => errors.join()).toContain('MESSAGES_LOST');
  });

  it('lets an inbox take each record of a recreated topic once', async (context) => {
    const { topic, remove, broker, create, send, untilCommitted, expect } = await scene(variant, context);
    const db = sqliteDatabase(new DatabaseSync(':memory:'));
    await migrate(db, inboxSchema);
    const inbox = createInbox({ consumer: 'billing' });
    const taken: unknown[] = [];
    await broker.subscribe([topic], topic, (one) =>
      inbox.transaction(db, one, () => taken.push(one.payload)),
    );
    await send(range(0, 3));
    await untilCommitted(3);
    await remove(topic);
    await create(topic);
    await send(range(3, 10));
    await expect.poll(() => taken.toSorted()).toEqual(range(0, 10));
  });

  it('commits no old offset to a topic that was made again', async (context) => {
    const { topic, remove, create, subscribe, send, untilCommitted, payloads, expect } = await scene(
      variant,
      context,
    );
    const first = await subscribe();
    await send(range(0, 3));
    await untilCommitted(3);
    await remove(topic);
    await create(topic);
    // Two renewals of the session.
    await sleep(systemRuntime, 6_000);
    await first.close();
    await send(range(3, 10));
    await subscribe();
    await expect.poll(payloads).toContain(9);
    expect(payloads()).toEqual(range(0, 10));
  });

  it('reads a partition that was added', async (context) => {
    const { topic, admin, subscribe, send, untilCommitted, payloads, errors, expect } = await scene(
      variant,
      context,
    );
    await subscribe();
    await send([0]);
    await untilCommitted(1);
    await admin.createPartitions({ topicPartitions: [{ topic, count: 2 }] });
    const sendToNew = async () => {
      await using informed = await operatorOf(cluster.brokers);
      return await informed.producer.send({ topic, messages: recordsOf([1], 1) });
    };
    await expect.poll(sendToNew, { interval: 500 }).toHaveLength(1);
    await expect.poll(payloads).toEqual([0, 1]);
    await expect.poll(() => errors.join()).toContain('has grown from 1 to 2 partitions');
  });

  it('refuses only the message that is too large for its topic', async (context) => {
    const settings = { 'max.message.bytes': '2000' };
    const { topic, broker, expect } = await scene(variant, context, { settings });
    const messages = [900, 900, 5_000, 900, 900, 900].map((length, seq) => {
      const [id, payload] = [String(seq), 'x'.repeat(length)];
      return { id, topic, key: id, payload, headers: {}, createdAt: 0, attempts: 0, partition: 0, seq };
    });
    const outcomes = await broker.publish(messages, context.signal);
    expect(outcomes[2], inspect(outcomes[2])).toMatchObject({
      failed: { code: 'MESSAGE_TOO_LARGE' },
      retryAfterMs: Infinity,
    });
    expect(outcomes.filter((outcome) => outcome === 'published')).toHaveLength(5);
  });

  it('reports what retention took', async (context) => {
    const { topic, admin, configure, subscribe, send, untilCommitted, payloads, errors, expect } =
      await scene(variant, context);
    const keepFor = (value: string) => configure(topic, 'retention.ms', value);
    const first = await subscribe();
    await send([0]);
    await untilCommitted(1);
    await first.close();
    await send([1, 2]);
    await keepFor('1');
    await expect.poll(() => admin.fetchTopicOffsets(topic), { interval: 500 }).toMatchObject([{ low: '3' }]);
    await keepFor('-1');
    await subscribe();
    await send([3]);
    await expect.poll(payloads).toEqual([0, 3]);
    await expect.poll(() => errors.join()).toContain('offsets 1 to 2');
    await untilCommitted(4);
    expect(errors.join()).not.toContain('forgotten');
  });

  it('passes the gaps of compaction, and reports no loss', async (context) => {
    const settings = { 'cleanup.policy': 'compact', 'segment.ms': '100', 'min.cleanable.dirty.ratio': '0' };
    const { topic, producer, broker, send, errors, expect } = await scene(variant, context, { settings });
    await producer.send({ topic, messages: [{ key: 'first', value: '0' }] });
    await send(range(1, 9));
    await sleep(systemRuntime, 200);
    await producer.send({ topic, messages: [{ key: 'last', value: '9' }] });
    const readAll = async (): Promise<unknown[]> => {
      const seen = new Set<unknown>();
      const member = await broker.subscribe([topic], newName(), ({ payload }) => seen.add(payload));
      await expect.poll(() => seen).toContain(9);
      await member.close();
      return [...seen];
    };
    await expect.poll(readAll, { interval: 2_000 }).toEqual([0, 8, 9]);
    expect(errors.join()).not.toContain('MESSAGES_LOST');
  });

  it('skips aborted transactions, and reports no loss', async (context) => {
    const { topic, kafka, subscribe, payloads, errors, expect } = await scene(variant, context);
    const writer = kafka.producer({ transactionalId: topic, idempotent: true });
    await writer.connect();
    context.onTestFinished(() => writer.disconnect());
    await subscribe();
    for (const n of range(0, 5)) {
      const transaction = await writer.transaction();
      await transaction.send({ topic, messages: recordsOf([n]) });
      await (n % 2 === 0 ? transaction.commit() : transaction.abort());
    }
    await expect.poll(payloads).toEqual([0, 2, 4]);
    expect(errors.join()).not.toContain('MESSAGES_LOST');
  });

  it('keeps binary keys apart, and gives a record without a key its partition', async (context) => {
    const { topic, producer, subscribe, got, expect } = await scene(variant, context);
    await producer.send({
      topic,
      messages: [Buffer.of(0xfe), Buffer.of(0xff), null].map((key) => ({ key, value: '1' })),
    });
    await subscribe();
    await expect.poll(() => got.length).toBeGreaterThan(2);
    expect(new Set(got.map(({ key }) => key))).toEqual(new Set(['base64:/g==', 'base64:/w==', `${topic}:0`]));
  });

  it('carries a binary format through its codec', async (context) => {
    const codec = { encode: (n) => Uint8Array.of(0xff, n), decode: (bytes) => Promise.resolve(bytes[1]) };
    const { topic, producer, broker, subscribe, payloads, expect } = await scene(variant, context, {
      options: (name) => ({ codecs: { [name]: codec } }),
    });
    await producer.send({ topic, messages: [{ key: 'a', value: Buffer.of(0xff, 200) }] });
    await expect.poll(() => broker.publish([message(topic, 'a', 201)], NEVER)).toEqual(['published']);
    await subscribe();
    await expect.poll(payloads).toEqual([200, 201]);
  });

  it('starts no handler after it was frozen past its session', async (context) => {
    const { topic, subscribe, send, untilCommitted, payloads, expect } = await scene(variant, context);
    await send(range(0, 5));
    const child = fork(frozenMember, [variant, topic, ...cluster.brokers], { execArgv: ['--no-warnings'] });
    context.onTestFinished(() => void child.kill('SIGKILL'));
    const handled: unknown[] = [];
    child.on('message', (payload) => handled.push(payload));
    await expect.poll(() => handled).toEqual([0]);
    const successor = await subscribe();
    await untilCommitted(5);
    expect(payloads()).toEqual(range(0, 5));
    await successor.close();
    child.kill('SIGCONT');
    await send([5]);
    await expect.poll(() => handled).toContain(5);
    expect(handled).toEqual([0, 5]);
  });

  it('names a topic that does not exist', async (context) => {
    const { broker, expect } = await scene(variant, context);
    const [[outcome], refusal] = await Promise.all([
      broker.publish([message('misspelt', 'a', 1)], NEVER),
      broker.subscribe(['misspelt'], newName(), () => undefined).catch(describeError),
    ]);
    expect
      .soft(describeError((outcome as { failed: unknown }).failed))
      .toMatch(/unknown topic|not host this topic/i);
    expect(refusal).toContain('"misspelt"');
  });

  it('names a wrong password', async (context) => {
    const { topic, broker, subscribe, expect } = await scene(variant, context, { password: 'wrong' });
    const [[outcome], refusal] = await Promise.all([
      broker.publish([message(topic, 'a', 1)], NEVER),
      subscribe().catch(describeError),
    ]);
    expect.soft(describeError((outcome as { failed: unknown }).failed)).toMatch(/authentication/i);
    expect(refusal).toMatch(/authentication/i);
  });

  it('names a missing ACL, and works once it is granted', async (context) => {
    const { topic, admin, broker, subscribe, payloads, expect } = await scene(variant, context, {
      password: 'secret',
    });
    const publish = () => broker.publish([message(topic, 'a', 1)], NEVER);
    const [[outcome], refusal] = await Promise.all([publish(), subscribe().catch(describeError)]);
    expect.soft(describeError((outcome as { failed: unknown }).failed)).toMatch(/authoriz/i);
    expect.soft(refusal).toMatch(/authoriz/i);
    await admin.createAcls({ acl: [...aclsOf('shop', 'read', topic), ...aclsOf('shop', 'write', topic)] });
    await expect.poll(publish, { interval: 500 }).toEqual(['published']);
    await subscribe();
    await expect.poll(payloads).toEqual([1]);
  });
});

it('tells of a frozen cluster, also in a member that has never received, and goes on after it', async (context) => {
  const { expect } = context;
  const scenes = await Promise.all(VARIANTS.map((variant) => scene(variant, context)));
  const members = await Promise.all(scenes.map(({ subscribe }) => subscribe()));
  const working = () => VARIANTS.filter((_, at) => members[at]?.health().status === 'working');
  for (const node of cluster.nodes) await node.pause();
  try {
    // Sooner than the clients' own time-outs.
    await expect.poll(working, { timeout: 20_000 }).toEqual([]);
  } finally {
    for (const node of cluster.nodes) await node.resume();
  }
  await expect.poll(working).toEqual(VARIANTS);
  await Promise.all(scenes.map(({ send }) => send([1])));
  await expect.poll(() => scenes.map(({ payloads }) => payloads())).toEqual(VARIANTS.map(() => [1]));
});

it('has lost nothing of the load meanwhile', async () => {
  await load.expectProgress();
  await load.expectStored();
});
