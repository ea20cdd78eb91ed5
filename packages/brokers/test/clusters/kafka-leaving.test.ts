// @tier night
// A member may have to leave at any moment. It must then close its connections, and raise no uncaught error.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { deferred } from '@quorate/runtime';
import { afterAll, describe, it, type TestContext, vi } from 'vitest';
import { newName } from '../integration/broker-messages.js';
import { closeWhileSubscribing } from '../integration/early-close.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';
import { kafkaFront } from './kafka-front.js';
import { realKafka } from './real-kafka.js';

vi.setConfig({ maxConcurrency: 10 });

/** The keys of Kafka's requests. */
const KEYS = {
  Fetch: 1,
  ListOffsets: 2,
  OffsetFetch: 9,
  FindCoordinator: 10,
  JoinGroup: 11,
  Heartbeat: 12,
  SyncGroup: 14,
  ConsumerGroupHeartbeat: 68,
};
const cluster = await realKafka();
const operator = await operatorOf(cluster.brokers);
afterAll(() => operator[Symbol.asyncDispose]().finally(() => cluster[Symbol.asyncDispose]()));

/** Joins a group, and leaves it while the first request for which `isLast` holds is on its way. */
async function leaveDuring(
  variant: string,
  context: TestContext,
  isLast: (key: number, request: Buffer, group: string) => boolean,
): Promise<void> {
  const [topic, group] = [newName(), newName()];
  await operator.create(topic);
  const left = deferred<Promise<void>>();
  let hasLeft = false;
  const front = await kafkaFront(cluster.brokers.join(), (request) => {
    if (hasLeft || !isLast(request.readInt16BE(4), request, group)) return;
    hasLeft = true;
    left.resolve(member.leave());
  });
  context.onTestFinished(front.close);
  const client = variantOf(variant, [front.url]);
  const member = client.member({
    group,
    topics: [topic],
    sessionTimeoutMs: 10_000,
    heartbeatMs: 1_000,
    assigned: () => undefined,
    receive: () => Promise.resolve(),
    ended: () => undefined,
  });
  await Promise.race([member.join().catch(() => undefined), left.promise]);
  await left.promise;
  await client.close();
  await context.expect.poll(() => front.countClients()).toBe(0);
}

describe.concurrent.each(VARIANTS)('%s', (variant) => {
  const isClassic = !variant.endsWith('-consumer');
  const joining = isClassic ? ['JoinGroup', 'SyncGroup'] : ['ConsumerGroupHeartbeat'];
  for (const name of ['FindCoordinator', ...joining, 'OffsetFetch', 'ListOffsets', 'Fetch'])
    it(`leaves during its first ${name}`, (context) =>
      leaveDuring(variant, context, (key) => key === KEYS[name]));

  it.for([0, 5, 50])('leaves when its broker closes %i ms after subscribe', async (afterMs, context) => {
    const topic = newName();
    await operator.create(topic);
    const front = await kafkaFront(cluster.brokers.join());
    context.onTestFinished(front.close);
    await using successor = kafkaBroker(variantOf(variant, cluster.brokers));
    const first = kafkaBroker(variantOf(variant, [front.url]));
    await closeWhileSubscribing(context, [first, successor], { topic, afterMs });
    await context.expect.poll(() => front.countClients()).toBe(0);
  });

  if (isClassic)
    it('leaves while it joins again after its session has ended', (context) => {
      let [hasFetched, isUnknown] = [false, false];
      return leaveDuring(variant, context, (key, request, group) => {
        hasFetched ||= key === KEYS.Fetch;
        if (hasFetched && key === KEYS.Heartbeat) {
          // Kafka knows no member of a group that does not exist.
          request.write('_', request.indexOf(group));
          isUnknown = true;
        }
        return isUnknown && key === KEYS.JoinGroup;
      });
    });
});
