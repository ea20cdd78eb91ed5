// @tier night
// A commit renews the member's lease, so only one that Kafka has stored may count.
import { kafkaBroker, type KafkaClient, type KafkaPartition } from '@quorate/brokers/kafka';
import { deferred, describeError, sleep, systemRuntime } from '@quorate/runtime';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 20 });

const OFFSET_COMMIT = 8;
const cluster = await realKafka();
const operator = await operatorOf(cluster.brokers);
afterAll(() => operator[Symbol.asyncDispose]().finally(() => cluster[Symbol.asyncDispose]()));

/** A broker behind a proxy of its own. */
async function brokerOf(variant: string, context: TestContext, change?: (request: Buffer) => void) {
  const front = await kafkaFront(cluster.brokers.join(), change);
  const errors: string[] = [];
  const broker = kafkaBroker(variantOf(variant, [front.url]), {
    onError: (error) => errors.push(describeError(error)),
  });
  context.onTestFinished(() => broker.close({ drainMs: 0 }).finally(front.close));
  return { broker, errors };
}

async function topicWithRecord(): Promise<string> {
  const topic = newName();
  await operator.create(topic);
  await operator.producer.send({ topic, messages: [{ key: 'a', value: '1' }] });
  return topic;
}

/** Resolves when Kafka has the offset after the first record. */
async function untilCommitted({ expect }: TestContext, groupId: string, topic: string): Promise<void> {
  await expect
    .poll(() => operator.admin.fetchOffsets({ groupId, topics: [topic] }), { interval: 250 })
    .toMatchObject([{ partitions: [{ offset: '1' }] }]);
}

/** A member of the group that has the topic's name. It commits one offset to all of its partitions. */
async function memberOf(client: KafkaClient, topic: string, context: TestContext) {
  const state = {
    partitions: [] as readonly KafkaPartition[],
    commit: (offset: bigint) => member.commit(state.partitions.map((one) => ({ ...one, offset }))),
  };
  const member = client.member({
    group: topic,
    topics: [topic],
    sessionTimeoutMs: 30_000,
    heartbeatMs: 3_000,
    assigned: (partitions) => (state.partitions = partitions),
    receive: () => Promise.resolve(),
    ended: () => (state.partitions = []),
  });
  context.onTestFinished(() => member.leave());
  await member.join();
  return state;
}

/** Blocks every thread of Node's pool in opening a pipe that has no writer. Call the result to free them. */
function fillThreadPool(): () => Promise<void> {
  const pipe = join(tmpdir(), newName());
  execFileSync('mkfifo', [pipe]);
  const readers = Array.from({ length: Number(process.env['UV_THREADPOOL_SIZE'] ?? 4) }, () => open(pipe));
  return async () => {
    const writer = openSync(pipe, 'r+');
    for (const reader of await Promise.all(readers)) await reader.close();
    closeSync(writer);
    rmSync(pipe);
  };
}

/** Handles one record, and returns the errors that were reported until its offset was stored. */
async function refuseCommits(
  variant: string,
  context: TestContext,
  isRefused: (errors: string[]) => boolean,
) {
  const [topic, groupId] = [await topicWithRecord(), newName()];
  const { broker, errors } = await brokerOf(variant, context, (request) => {
    // Kafka refuses the offset of a topic that it does not know.
    if (request.readInt16BE(4) === OFFSET_COMMIT && isRefused(errors))
      request.write('_', request.indexOf(topic));
  });
  await broker.subscribe([topic], groupId, () => undefined);
  await untilCommitted(context, groupId, topic);
  return errors;
}

describe.concurrent.each(VARIANTS)('%s', (variant) => {
  it("lets the handler of a partition's first record outlast a session", async (context) => {
    const topic = await topicWithRecord();
    const { broker, errors } = await brokerOf(variant, context);
    const aborts: boolean[] = [];
    await broker.subscribe([topic], topic, async (_, signal) => {
      await sleep(systemRuntime, 12_000);
      aborts.push(signal.aborted);
    });
    await context.expect.poll(() => aborts).not.toEqual([]);
    context.expect([aborts, errors]).toEqual([[false], []]);
  });

  it('aborts the handler of a member that is cut off before another gets its key', async (context) => {
    const topic = await topicWithRecord();
    const seen: string[] = [];
    let isCutOff = false;
    const first = await brokerOf(variant, context, () => {
      if (isCutOff) throw new Error('cut off');
    });
    const second = await brokerOf(variant, context);
    await first.broker.subscribe([topic], topic, async (_, signal) => {
      seen.push('first begins');
      await once(signal, 'abort');
      seen.push('first is aborted');
    });
    await context.expect.poll(() => seen).toEqual(['first begins']);
    isCutOff = true;
    await second.broker.subscribe([topic], topic, () => seen.push('second begins'));
    await context.expect.poll(() => seen).toContain('second begins');
    isCutOff = false;
    context.expect(seen).toEqual(['first begins', 'first is aborted', 'second begins']);
  });

  it('reports a refused commit, repeats it, and reports no loss', async (context) => {
    const errors = await refuseCommits(variant, context, (reports) => reports.length === 0);
    context.expect(errors.join()).toContain('a commit failed');
    context.expect(errors.join()).not.toContain('MESSAGES_LOST');
  });

  if (!variant.startsWith('confluent')) return;

  it('does not report a single refusal, as a rebalance causes', async (context) => {
    let commits = 0;
    context.expect(await refuseCommits(variant, context, () => ++commits === 1)).toEqual([]);
    context.expect(commits).toBeGreaterThan(1);
  });

  it("does not repeat a commit over that of a partition's next owner", async (context) => {
    const [topic, mayRead] = [newName(), deferred()];
    await operator.create(topic, 2);
    let reading: Promise<unknown> = Promise.resolve();
    const first = await memberOf(
      variantOf(variant, cluster.brokers, { beforeReading: () => reading }),
      topic,
      context,
    );
    await context.expect.poll(() => first.partitions).toHaveLength(2);
    reading = mayRead.promise;
    const late = first.commit(1n).catch(describeError);
    const stored = async (): Promise<string[]> => {
      const found = await operator.admin.fetchOffsets({ groupId: topic, topics: [topic] });
      return found.flatMap(({ partitions }) => partitions.map(({ offset }) => offset)).sort();
    };
    try {
      await context.expect.poll(stored).toEqual(['1', '1']);
      const second = await memberOf(variantOf(variant, cluster.brokers), topic, context);
      await context.expect.poll(() => [first.partitions.length, second.partitions.length]).toEqual([1, 1]);
      await second.commit(5n);
    } finally {
      mayRead.resolve();
    }
    const outcome = await late;
    context.expect(await stored()).toEqual(['1', '5']);
    context.expect(outcome).toContain('changed hands');
  });
});

// Each further wait in the pool would count against the lease.
it.for(VARIANTS)('%s sends a commit while handlers fill the thread pool', async (variant, context) => {
  const topic = await topicWithRecord();
  const member = await memberOf(variantOf(variant, cluster.brokers), topic, context);
  await context.expect.poll(() => member.partitions).toHaveLength(1);
  const freeThreads = fillThreadPool();
  await Promise.all([member.commit(1n), untilCommitted(context, topic, topic).finally(freeThreads)]);
});
