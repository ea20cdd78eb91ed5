// @tier night
// The cluster's address leads to a copy that has the same records and offsets. Its topic has another id, and is not new.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { deferred, describeError } from '@quorate/runtime';
import { afterAll, describe, it, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 15 });

const [METADATA, OFFSET_COMMIT, OFFSET_FETCH] = [3, 8, 9];
/** The kinds of request after which the copy takes over. It gets the last one. */
const MOMENTS = {
  'while the member is idle': [OFFSET_FETCH],
  'during a commit': [OFFSET_COMMIT],
  'right after a commit': [OFFSET_COMMIT, METADATA],
};
const cluster = await realKafka();
const operator = await operatorOf(cluster.brokers);
afterAll(() => operator[Symbol.asyncDispose]().finally(() => cluster[Symbol.asyncDispose]()));
const clusterId = Buffer.from((await operator.admin.describeCluster()).clusterId);

async function idOf(topic: string): Promise<Buffer> {
  const joined = deferred();
  const member = variantOf('kafkajs', cluster.brokers).member({
    ...{ group: newName(), topics: [topic], sessionTimeoutMs: 30_000, heartbeatMs: 3_000 },
    ...{ assigned: () => joined.resolve(), receive: () => Promise.resolve(), ended: joined.reject },
  });
  try {
    await Promise.all([member.join(), joined.promise]);
    return Buffer.from((await member.topicIds?.([topic]))?.[0]?.id ?? 'none', 'hex');
  } finally {
    await member.leave();
  }
}

function replace(frame: Buffer, from: Buffer, to: Buffer): void {
  for (let at = frame.indexOf(from); at >= 0; at = frame.indexOf(from, at + 1)) to.copy(frame, at);
}

describe.concurrent.each(VARIANTS)('%s goes on at its offset in a copy that takes over', (variant) => {
  it.for(Object.entries(MOMENTS))('%s', async ([, moment], { expect, onTestFinished }) => {
    const [topic, name] = [newName(), newName()];
    const [group, copiedGroup] = [`${name}-a`, `${name}-b`];
    await operator.create(topic);
    const id = await idOf(topic);
    expect(id).toHaveLength(16);
    // Each pair has what the member sees of the copy, and what the one real server has.
    const pairs: [Buffer, Buffer][] = [
      [Buffer.from(id).reverse(), id],
      [Buffer.from(clusterId).reverse(), clusterId],
      [Buffer.from(group), Buffer.from(copiedGroup)],
    ];
    const [reached, switched] = [deferred(), deferred()];
    let [awaited, isCopy]: [number[] | undefined, boolean] = [undefined, false];
    const front = await kafkaFront(
      cluster.brokers.join(),
      async (request) => {
        if (request.readInt16BE(4) === awaited?.[0]) awaited.shift();
        if (awaited?.length !== 0) return;
        reached.resolve();
        await switched.promise;
        for (const [seen, real] of pairs) replace(request, seen, real);
      },
      (answer) => {
        if (isCopy) for (const [seen, real] of pairs) replace(answer, real, seen);
      },
    );
    const [got, errors]: [unknown[], string[]] = [[], []];
    const broker = kafkaBroker(variantOf(variant, [front.url]), {
      onError: (error) => errors.push(describeError(error)),
    });
    onTestFinished(() => broker.close({ drainMs: 0 }).finally(front.close));
    const send = (value: string) => operator.producer.send({ topic, messages: [{ key: 'a', value }] });
    const offsetsOf = async (groupId: string) =>
      (await operator.admin.fetchOffsets({ groupId, topics: [topic] }))[0]?.partitions ?? [];
    const untilCommitted = (groupId: string, offset: number) =>
      expect.poll(() => offsetsOf(groupId), { interval: 250 }).toMatchObject([{ offset: String(offset) }]);

    await send('1');
    await using mirror = kafkaBroker(variantOf(variant, cluster.brokers), { onError: () => undefined });
    await mirror.subscribe([topic], copiedGroup, () => undefined);
    await untilCommitted(copiedGroup, 1);
    await mirror.close();
    await broker.subscribe([topic], group, ({ payload }) => got.push(payload));
    await untilCommitted(group, 1);
    awaited = [...moment];
    const isBusy = moment.includes(OFFSET_COMMIT);
    if (isBusy) await send('2');
    await reached.promise;
    isCopy = true;
    front.cut();
    switched.resolve();
    await send('3');
    await untilCommitted(copiedGroup, isBusy ? 3 : 2);
    await send('4');
    await untilCommitted(copiedGroup, isBusy ? 4 : 3);
    expect(got.filter((payload) => payload === 1)).toHaveLength(1);
    expect(errors.join()).not.toContain('MESSAGES_LOST');
  });
});
