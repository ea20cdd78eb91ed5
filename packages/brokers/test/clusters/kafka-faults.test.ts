// @tier night
// Three nodes fail under load. All clients go through each fault together.
import type { Instance } from '@quorate/testing';
import { afterAll, expect, it } from 'vitest';
import { operatorOf, VARIANTS } from '../integration/kafka-variants.js';
import { SLOWLY, startLoad } from './kafka-load.js';
import { realKafka } from './real-kafka.js';

const cluster = await realKafka({ nodes: 3 });
const load = await startLoad(cluster);
const { lanes, expectProgress } = load;
afterAll(() => load.close().finally(() => cluster[Symbol.asyncDispose]()));

const running = (): string[] => cluster.nodes.filter(({ isRunning }) => isRunning).map(({ url }) => url);

async function partitionsOf(topics: string[]) {
  await using operator = await operatorOf(running());
  return (await operator.admin.fetchTopicMetadata({ topics })).topics.flatMap(({ partitions }) => partitions);
}

async function restart(...nodes: Instance[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.restart()));
  const lagging = async () =>
    (await partitionsOf([...VARIANTS, '__consumer_offsets'])).filter(({ isr }) => isr.length < 3);
  await expect.poll(lagging, SLOWLY).toEqual([]);
}

it('goes on without the node that leads partitions and coordinates the groups', async () => {
  await expectProgress();
  const [offsets] = await partitionsOf(['__consumer_offsets']);
  const victims = cluster.nodes.filter((_, id) => id === offsets?.leader);
  for (const topic of VARIANTS)
    expect((await partitionsOf([topic])).map(({ leader }) => leader)).toContain(offsets?.leader);
  await victims[0]?.kill();
  await expectProgress().finally(() => restart(...victims));
});

it('goes on while the nodes restart one by one', async () => {
  for (const node of cluster.nodes) await restart(node);
  await expectProgress();
});

// Without two nodes the controllers would have no majority, and nobody would take a replica out of the set.
it('confirms nothing below min.insync.replicas, and goes on after all nodes were killed', async () => {
  {
    await using operator = await operatorOf(cluster.brokers);
    for (const topic of VARIANTS) await operator.configure(topic, 'min.insync.replicas', '3');
  }
  await expectProgress();
  await cluster.nodes[0]?.kill();
  const before = lanes.map((lane) => ({ lane, ...lane }));
  await expect
    .poll(async () => (await partitionsOf(VARIANTS)).every(({ isr }) => isr.length < 3), SLOWLY)
    .toBe(true);
  for (const one of before) one.refusals = one.lane.refusals;
  await expect.poll(() => before.every(({ lane, refusals }) => lane.refusals > refusals), SLOWLY).toBe(true);
  // The answer to one call may have been on its way.
  for (const { lane, confirmed } of before)
    expect.soft(lane.confirmed, lane.topic).toBeLessThanOrEqual(confirmed + 2);
  for (const node of cluster.nodes.slice(1)) await node.kill();
  await restart(...cluster.nodes);
  await expectProgress();
});

it("has each confirmed message in the order of its key, as Kafka's console consumer sees it", () =>
  load.expectStored());
