// @tier night
// A commit renews the member's lease, so only one that Kafka has stored may count.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { describeError } from '@quorate/runtime';
import { once } from 'node:events';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 10 });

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

describe.concurrent.each(VARIANTS)('%s', (variant) => {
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
    const [topic, groupId] = [await topicWithRecord(), newName()];
    let isRefused = true;
    const { broker, errors } = await brokerOf(variant, context, (request) => {
      // Kafka refuses the offset of a topic that it does not know.
      if (isRefused && request.readInt16BE(4) === OFFSET_COMMIT) request.write('_', request.indexOf(topic));
    });
    await broker.subscribe([topic], groupId, () => undefined);
    await context.expect.poll(() => errors.join()).toMatch(/a commit failed|MESSAGES_LOST/);
    isRefused = false;
    await context.expect
      .poll(() => operator.admin.fetchOffsets({ groupId, topics: [topic] }), { interval: 250 })
      .toMatchObject([{ partitions: [{ offset: '1' }] }]);
    context.expect(errors.join()).not.toContain('MESSAGES_LOST');
  });
});
