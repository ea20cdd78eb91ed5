// @tier night
// A topic is deleted, created and filled while a member's requests are under way, so that its client never sees it missing.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { deferred, describeError } from '@quorate/runtime';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka, sessionsOf } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 20 });

const OFFSET_COMMIT = 8;
/** Long enough for the member to stay in its group while its requests are held back. */
const sessionTimeoutMs = 30_000;
const cluster = await realKafka({
  settings: { ...sessionsOf(sessionTimeoutMs), 'auto.create.topics.enable': 'false' },
});
afterAll(() => cluster[Symbol.asyncDispose]());

const NEW = [10, 11, 12, 13, 14, 15, 16];

async function scene(variant: string, { expect, onTestFinished }: TestContext, width = 1) {
  const topic = newName();
  const operator = await operatorOf(cluster.brokers);
  onTestFinished(() => operator[Symbol.asyncDispose]());
  await operator.create(topic, width);
  const [held, replaced] = [deferred(), deferred()];
  let holds: 'nothing' | 'from the next commit' | 'all' = 'nothing';
  const front = await kafkaFront(cluster.brokers.join(), async (request) => {
    if (holds === 'from the next commit' && request.readInt16BE(4) === OFFSET_COMMIT) holds = 'all';
    if (holds !== 'all') return;
    held.resolve();
    await replaced.promise;
  });
  const [got, errors]: [number[], string[]] = [[], []];
  const broker = kafkaBroker(variantOf(variant, [front.url]), {
    sessionTimeoutMs,
    onError: (error) => errors.push(describeError(error)),
  });
  onTestFinished(async () => {
    replaced.resolve();
    await broker.close({ drainMs: 0 }).finally(front.close);
  });
  const send = async (payloads: number[], partition = 0): Promise<void> => {
    const messages = payloads.map((n) => ({ partition, key: String(partition), value: String(n) }));
    await expect.poll(() => operator.producer.send({ topic, messages })).toHaveLength(1);
  };
  const committed = async (): Promise<string[]> => {
    const [found] = await operator.admin.fetchOffsets({ groupId: topic, topics: [topic] });
    return (found?.partitions ?? []).map(({ offset }) => offset).sort();
  };
  return {
    ...{ got, send },
    subscribe: (before?: () => Promise<void>) =>
      broker.subscribe([topic], topic, async ({ payload }) => {
        got.push(payload as number);
        await before?.();
      }),
    untilCommitted: (...offsets: string[]) => expect.poll(committed, { interval: 250 }).toEqual(offsets),
    hold: (what: typeof holds) => (holds = what),
    async replace() {
      await held.promise;
      await operator.admin.deleteTopics({ topics: [topic] });
      await operator.create(topic, width);
      await send(NEW);
      replaced.resolve();
    },
    async expectAllNew() {
      await expect.poll(() => got.slice(-NEW.length)).toEqual(NEW);
      await expect.poll(() => errors.join()).toContain('MESSAGES_LOST');
    },
  };
}

describe.concurrent.each(VARIANTS)('%s reads the new topic from its start', (variant) => {
  it("when the group's first commit arrives in it", async (context) => {
    const { subscribe, send, hold, replace, expectAllNew, untilCommitted } = await scene(variant, context);
    await send([0, 1, 2]);
    hold('from the next commit');
    await subscribe();
    await replace();
    await expectAllNew();
    await untilCommitted('7');
  });

  it('when a later commit arrives in it, and another partition is idle', async (context) => {
    const { subscribe, send, hold, replace, expectAllNew, untilCommitted } = await scene(variant, context, 2);
    await send([0], 0);
    await send([1], 1);
    await subscribe();
    await untilCommitted('1', '1');
    hold('from the next commit');
    await send([2, 3]);
    await replace();
    await expectAllNew();
  });

  it("when the old topic's first record was still being handled", async (context) => {
    const { got, subscribe, send, hold, replace, expectAllNew, untilCommitted } = await scene(
      variant,
      context,
    );
    const mayEnd = deferred();
    await send([0, 1, 2]);
    await subscribe(() => mayEnd.promise);
    await untilCommitted('0');
    context.expect(got).toEqual([0]);
    hold('all');
    await replace().finally(mayEnd.resolve);
    await expectAllNew();
  });
});
