// @tier night
// A topic is deleted, created and filled while a member's requests are under way, so that its client never sees it missing.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { deferred, describeError, sleep, systemRuntime } from '@quorate/runtime';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka, sessionsOf } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 25 });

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
  let refusals = 0;
  let holds: 'nothing' | 'from the next commit' | 'all' = 'nothing';
  const front = await kafkaFront(cluster.brokers.join(), async (request) => {
    const isCommit = request.readInt16BE(4) === OFFSET_COMMIT;
    // The member's generation follows the name of its group.
    if (isCommit && holds === 'all' && refusals-- > 0)
      request.writeInt32BE(0, request.indexOf(topic) + topic.length);
    if (isCommit && holds === 'from the next commit') holds = 'all';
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
    ...{ got, errors, send },
    subscribe: (before?: () => Promise<void>) =>
      broker.subscribe([topic], topic, async ({ payload }) => {
        got.push(payload as number);
        await before?.();
      }),
    untilCommitted: (...offsets: string[]) => expect.poll(committed, { interval: 250 }).toEqual(offsets),
    hold: (what: typeof holds) => (holds = what),
    refuseLaterCommits: (count: number) => (refusals = count),
    replace: async () => {
      await held.promise;
      await operator.remove(topic);
      await operator.create(topic, width);
      await send(NEW);
      replaced.resolve();
    },
    expectAllNew: async () => {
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

  it('or says that it could not, when the server refuses to set the group back at first', async (context) => {
    const { subscribe, send, hold, refuseLaterCommits, replace, expectAllNew, got, errors } = await scene(
      variant,
      context,
    );
    await send([0, 1, 2]);
    hold('from the next commit');
    refuseLaterCommits(1);
    await subscribe();
    await replace();
    // In the classic protocol, a client may take the refusal for the end of its membership, and give the partition up.
    const hasToldOperator = () =>
      !variant.endsWith('consumer') && errors.join().includes("reset the group's offsets");
    await context.expect.poll(() => hasToldOperator() || got.includes(10)).toBe(true);
    if (!hasToldOperator()) await expectAllNew();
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

it.concurrent.for(VARIANTS)(
  '%s reads all of a new topic in two members under steady traffic',
  async (variant, context) => {
    const [groupId, replaced, other] = [newName(), newName(), newName()];
    await using operator = await operatorOf(cluster.brokers);
    await Promise.all([replaced, other].map((topic) => operator.create(topic, 2)));
    const got = new Set<unknown>();
    const join = async (): Promise<void> => {
      const broker = kafkaBroker(variantOf(variant, cluster.brokers), { onError: () => undefined });
      context.onTestFinished(() => broker.close({ drainMs: 0 }));
      await broker.subscribe([replaced, other], groupId, ({ payload }) => got.add(payload));
    };
    await Promise.all([join(), join()]);
    let sent = 0;
    const send = async (topic: string, count: number): Promise<number[]> => {
      const payloads = Array.from({ length: count }, () => sent++);
      const messages = payloads.map((n) => ({ partition: n % 2, key: String(n % 2), value: String(n) }));
      await context.expect.poll(() => operator.producer.send({ topic, messages })).toHaveLength(2);
      return payloads;
    };
    const sendSteadily = async (): Promise<number[]> => {
      const payloads: number[] = [];
      for (let round = 0; round < 15; round++) {
        payloads.push(...(await send(replaced, 2)), ...(await send(other, 2)));
        await sleep(systemRuntime, 200);
      }
      return payloads;
    };
    await sendSteadily();
    await operator.remove(replaced);
    await operator.create(replaced, 2);
    const wanted = [...(await send(replaced, 100)), ...(await sendSteadily())];
    await context.expect.poll(() => wanted.filter((n) => !got.has(n))).toEqual([]);
  },
);
