// @tier night
// A partition begins at the group's offset, also if the coordinator moves between the assignment and the reading of that offset.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 20 });

const [OFFSET_FETCH, NOT_COORDINATOR] = [9, 16];
const cluster = await realKafka();
const operator = await operatorOf(cluster.brokers);
afterAll(() => operator[Symbol.asyncDispose]().finally(() => cluster[Symbol.asyncDispose]()));

/** The group's error code is the last field of the answer, before the empty tags of later versions. */
function refuse(answer: Buffer, version: number): void {
  const tags = [6, 8].filter((since) => version >= since).length;
  answer.writeInt16BE(NOT_COORDINATOR, answer.length - 2 - tags);
}

/** A member of the group that has the topic's name. Its next `refusals` readings of offsets are refused. */
function memberOf(variant: string, topic: string, context: TestContext) {
  const member = { refusals: 0, got: [] as unknown[], join, leave: () => Promise.resolve() };
  async function join(): Promise<void> {
    const front = await kafkaFront(cluster.brokers.join(), undefined, (answer, request) => {
      if (request?.readInt16BE(4) !== OFFSET_FETCH || member.refusals === 0) return;
      member.refusals--;
      refuse(answer, request.readInt16BE(6));
    });
    const broker = kafkaBroker(variantOf(variant, [front.url]), { onError: () => undefined });
    member.leave = () => broker.close();
    context.onTestFinished(() => broker.close({ drainMs: 0 }).finally(front.close));
    await broker.subscribe([topic], topic, ({ payload }) => member.got.push(payload));
  }
  return member;
}

const send = (topic: string, partition: number, n: number) =>
  operator.producer.send({ topic, messages: [{ partition, key: String(partition), value: String(n) }] });

describe.concurrent.each(VARIANTS)('%s', (variant) => {
  it.for([1, 6])('goes on at its offset after %i refused readings', async (refusals, context) => {
    const topic = newName();
    await operator.create(topic);
    for (const n of [1, 2]) await send(topic, 0, n);
    await operator.admin.setOffsets({ groupId: topic, topic, partitions: [{ partition: 0, offset: '1' }] });
    const member = memberOf(variant, topic, context);
    member.refusals = refusals;
    await member.join();
    await context.expect.poll(() => member.got).toEqual([2]);
    context.expect(member.refusals).toBe(0);
  });

  it('takes a partition over after refused readings', async (context) => {
    const topic = newName();
    await operator.create(topic, 2);
    const [stays, leaves] = [memberOf(variant, topic, context), memberOf(variant, topic, context)];
    await Promise.all([stays.join(), leaves.join()]);
    const sendToBoth = (n: number) => Promise.all([send(topic, 0, n), send(topic, 1, n)]);
    const sendAndCount = () => sendToBoth(0).then(() => Math.min(stays.got.length, leaves.got.length));
    await context.expect.poll(sendAndCount, { interval: 250 }).toBeGreaterThan(0);
    stays.refusals = 6;
    await leaves.leave();
    await sendToBoth(1);
    await context.expect.poll(() => stays.got.filter((n) => n === 1).length).toBeGreaterThanOrEqual(2);
  });
});
