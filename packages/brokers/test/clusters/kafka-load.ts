// Steady traffic of all clients, each with a topic of six partitions and a group of two members, and its audit.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { describeError, sleep, systemRuntime } from '@quorate/runtime';
import type { KafkaCluster } from '@quorate/testing';
import { expect } from 'vitest';
import { message, NEVER } from '../integration/broker-messages.js';
import { operatorOf, variantOf, VARIANTS } from '../integration/kafka-variants.js';

const KEYS = Array.from({ length: 12 }, (_, n) => `k${n}`);
export const SLOWLY = { timeout: 90_000, interval: 500 };

/** The first arrivals of each key, which must count up from zero. */
class Ledger {
  readonly next = new Map(KEYS.map((key) => [key, 0]));
  readonly gaps: string[] = [];

  add(key: string, n: number): void {
    const expected = this.next.get(key) ?? 0;
    if (n > expected) this.gaps.push(`${key}: ${n} before ${expected}`);
    this.next.set(key, Math.max(expected, n + 1));
  }

  get complete(): number {
    return Math.min(...this.next.values());
  }
}

type Lane = Awaited<ReturnType<typeof startLane>>;

export async function startLoad(cluster: KafkaCluster) {
  await using operator = await operatorOf(cluster.brokers);
  for (const topic of VARIANTS) await operator.create(topic, 6);
  const stopping = new AbortController();
  const lanes = await Promise.all(VARIANTS.map((topic) => startLane(cluster, topic, stopping.signal)));
  return {
    lanes,
    expectProgress: () => expectProgress(lanes),
    /** Ends the traffic. */
    expectStored() {
      stopping.abort();
      return expectStored(cluster, lanes);
    },
    async close() {
      stopping.abort();
      await Promise.all(lanes.map(({ broker }) => broker.close({ drainMs: 0 })));
    },
  };
}

/** Publishes two messages of each key at a time, and repeats those that were not confirmed, as a relay does. */
async function startLane(cluster: KafkaCluster, topic: string, stopped: AbortSignal) {
  const errors: string[] = [];
  const broker = kafkaBroker(variantOf(topic, cluster.brokers), {
    onError: (error) => errors.push(describeError(error)),
  });
  const lane = { topic, broker, errors, handled: new Ledger(), confirmed: 0, refusals: 0 };
  const join = () =>
    broker.subscribe([topic], topic, ({ key, payload }) => lane.handled.add(key, Number(payload)));
  await Promise.all([join(), join()]);
  const publish = async (): Promise<void> => {
    for (; ; lane.confirmed += 2) {
      let left = [0, 1].flatMap((n) =>
        KEYS.map((key) => ({ ...message(topic, key, lane.confirmed + n), headers: { topic } })),
      );
      while (left.length > 0) {
        await sleep(systemRuntime, 400);
        if (stopped.aborted) return;
        const outcomes = await broker.publish(left, NEVER);
        left = left.filter((_, at) => outcomes[at] !== 'published');
        const failure = outcomes.find((one) => typeof one === 'object');
        if (failure === undefined) continue;
        lane.refusals++;
        errors.push(describeError(failure.failed));
      }
    }
  };
  void publish();
  return lane;
}

/** Waits until each group has handled messages that are published from now on. */
async function expectProgress(lanes: readonly Lane[]): Promise<void> {
  const goals = lanes.map(({ confirmed }) => confirmed + 4);
  const stalled = () =>
    lanes
      .filter(({ handled }, at) => handled.complete < (goals[at] ?? 0))
      .map(
        ({ topic, handled, confirmed, errors }) =>
          `${topic}, ${handled.complete} of ${confirmed}: ${errors.slice(-3).join('; ')}`,
      );
  await expect.poll(stalled, SLOWLY).toEqual([]);
  for (const { topic, handled } of lanes) expect.soft(handled.gaps.splice(0), topic).toEqual([]);
}

/** Kafka's console consumer has to see each confirmed message, in the order of its key. */
async function expectStored(cluster: KafkaCluster, lanes: readonly Lane[]): Promise<void> {
  const flags = '--from-beginning --timeout-ms 15000 --property print.key=true --property print.headers=true';
  const output = await cluster.tool(
    'consumer.ConsoleConsumer',
    '--include',
    VARIANTS.join('|'),
    ...flags.split(' '),
  );
  for (const { topic, confirmed, errors } of lanes) {
    const stored = new Ledger();
    for (const [headers = '', key = '', value] of output.split('\n').map((line) => line.split('\t')))
      if (headers.includes(topic)) stored.add(key, Number(value));
    console.log(`${topic}: ${confirmed * KEYS.length} confirmed, ${stored.gaps.length} gaps`);
    expect.soft(stored.gaps, topic).toEqual([]);
    expect.soft(stored.complete, topic).toBeGreaterThanOrEqual(confirmed);
    expect.soft(errors.filter((text) => text.includes('MESSAGES_LOST'))).toEqual([]);
  }
}
