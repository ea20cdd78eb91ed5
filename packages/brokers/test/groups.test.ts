import {
  type BrokerDriver,
  createBroker,
  GroupMember,
  type LeaseRecord,
  memoryBroker,
  TopicLeases,
} from '@quorate/brokers';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';
import { HeldMessages } from '../src/groups/held-messages.js';
import { matchesBinding } from '../src/rabbitmq/binding.js';
import { NEVER, placed } from './integration/broker-messages.js';

const LEASE_MS = 1_000;

/** Members of one group, over a record that never expires. */
function group(stored = '') {
  const runtime = createVirtualRuntime({ seed: 1 });
  const record: LeaseRecord = {
    read: () => Promise.resolve(stored),
    swap(expected, next) {
      const isSame = stored === expected;
      if (isSame) stored = next;
      return Promise.resolve(isSame);
    },
  };
  const member = (token: string, topics: string[], partitioned = false) => {
    const leases = new TopicLeases(record, { topics, partitioned }, runtime);
    const partitions = () => leases.share?.fetch((all) => Promise.resolve(all));
    return { leases, partitions, renew: () => leases.lease(token, LEASE_MS) };
  };
  return { runtime, member };
}

it('stands by while the lease is a text that it cannot read', async () => {
  expect(await group('some-token').member('a', ['t']).renew()).toBe(false);
});

it('never divides the same topics between members that start together', async () => {
  const { member } = group();
  const members = [member('a', ['t', 'u']), member('b', ['u', 't'])];
  await Promise.all(members.map(({ renew }) => renew()));
  expect(members.map(({ leases }) => leases.held.length).sort()).toEqual([0, 2]);
});

it('takes the topics of a silent member after its lease and no sooner, and that one learns of it', async () => {
  const { runtime, member } = group();
  const [silent, other] = [member('a', ['t']), member('b', ['t', 'u'])];
  await silent.renew();
  await other.renew();
  await runtime.advance(LEASE_MS - 1);
  await other.renew();
  expect(other.leases.held).toEqual(['u']);
  await runtime.advance(1);
  await other.renew();
  expect([other.leases.held, await silent.renew()]).toEqual([['t', 'u'], false]);
});

it('moves a partition only when its messages are done, or its holder is silent for a lease', async () => {
  const { runtime, member } = group();
  const [first, second] = [member('a', ['t'], true), member('b', ['t'], true)];
  const settle = async () => {
    for (const one of [second, first, second]) await one.renew();
  };
  await first.renew();
  const done = first.leases.share?.hold(1, 'k');
  await settle();
  expect(await first.partitions()).toHaveLength(32);
  expect(await second.partitions()).toHaveLength(31);
  expect(await second.partitions()).not.toContain(1);
  done?.();
  await settle();
  expect(await second.partitions()).toContain(1);

  await runtime.advance(LEASE_MS);
  await second.renew();
  expect(await second.partitions()).toHaveLength(64);
  expect(await first.renew()).toBe(false);
});

it('takes messages behind a failing one until they fill their bytes, and no more', () => {
  const held = new HeldMessages(4, 1_000_000);
  const record = { id: 'i', topic: 't', key: 'k', payload: 'x'.repeat(98_000), headers: {}, createdAt: 0 };
  held.add(record);
  held.block('k');
  let count = 1;
  for (; held.room > 0 && count < 100; count++) held.add(record);
  expect(count).toBeGreaterThanOrEqual(10);
  expect(count).toBeLessThanOrEqual(14);
});

it('fills batches with what is at hand', async () => {
  await using broker = memoryBroker();
  await broker.declare(['placed'], 'g');
  await broker.publish(placed(25), NEVER);
  const sizes: number[] = [];
  await broker.subscribeBatch(['placed'], 'g', (batch) => sizes.push(batch.length), { maxBatch: 10 });
  await expect.poll(() => sizes).toEqual([10, 10, 5]);
});

it('gives the halves of a failed batch the payloads as they came', async () => {
  await using broker = memoryBroker({ onError: () => undefined });
  await broker.declare(['placed'], 'g');
  await broker.publish(
    placed(4).map((one, n) => ({ ...one, payload: { n, cents: 1 } })),
    NEVER,
  );
  const handled: number[] = [];
  await broker.subscribeBatch(['placed'], 'g', (batch) => {
    const payloads = batch.map(({ payload }) => payload as { n: number; cents: number });
    for (const payload of payloads) payload.cents *= 100;
    if (payloads.some(({ n }) => n === 3)) throw new Error('poison');
    handled.push(...payloads.map(({ cents }) => cents));
  });
  await expect.poll(() => handled).toEqual([100, 100, 100]);
});

it.for([
  ['order.*', 'order.placed', true],
  ['order.*', 'order.placed.late', false],
  ['order.#', 'order', true],
  ['#.late', 'order.placed.late', true],
  ['order.#.late', 'invoice.late', false],
] as const)('the binding %s and the topic %s: %s', ([binding, topic, matches]) => {
  expect(matchesBinding(binding, topic)).toBe(matches);
});

it.for([
  ['together while others wait for a handler', 100, 11],
  ['each at once when nothing waits', 1, 1],
] as const)('acknowledges messages %s', async ([, count, most]) => {
  const runtime = createVirtualRuntime({ seed: 1 });
  const times: number[] = [];
  const signal = NEVER;
  const driver: BrokerDriver = {
    name: 'counting',
    capabilities: { order: 'group', maxBytes: 1_000 },
    publish: () => Promise.resolve([]),
    declare: () => Promise.resolve(),
    close: () => Promise.resolve(),
    consume({ deliver }) {
      for (const { id, topic, key } of placed(count)) {
        const record = { id, topic, key, payload: '1', headers: {}, createdAt: 0 };
        deliver({ record, signal, acknowledge: () => void times.push(runtime.monotonic() - begunMs) });
      }
      return Promise.resolve({ stop: () => Promise.resolve(), close: () => Promise.resolve() });
    },
  };
  const begunMs = runtime.monotonic();
  await createBroker(driver, { runtime }).subscribe(['placed'], 'g', () => sleep(runtime, 2), {
    concurrency: 1,
  });
  await runtime.runUntil(() => times.length === count, 1_000);
  expect(new Set(times).size).toBeLessThanOrEqual(most);
  expect(times.at(-1)).toBe(2 * count);
  expect(times.filter((atMs, n) => atMs > 2 * (n + 1) + 50)).toEqual([]);
});

it.for([0, 700, 1_400, 2_100, 2_800])(
  'takes over all partitions within leaseMs of a crash at %i ms',
  async (crashAtMs) => {
    const { runtime, member } = group();
    const leaseMs = 10_000;
    const join = (crashed: () => boolean) => {
      const { leases, partitions } = member('', ['t'], true);
      const hang = () => new Promise<never>(() => undefined);
      const idle = () => Promise.resolve();
      const request = { topics: ['t'], group: 'g', ordered: true, partitioned: true, maxInFlight: 1 };
      new GroupMember(
        {
          lease: (...args) => (crashed() ? hang() : leases.lease(...args)),
          receive: hang,
          keep: idle,
          release: idle,
          declare: idle,
        },
        { ...request, room: hang, deliver: () => undefined, failed: () => undefined },
        leaseMs,
        runtime,
      );
      return partitions;
    };
    let hasCrashed = false;
    join(() => hasCrashed);
    await runtime.advance(130);
    const partitions = join(() => false);
    await runtime.advance(2_000 + crashAtMs);
    hasCrashed = true;
    await runtime.advance(leaseMs / 2);
    expect(await partitions()).toHaveLength(32);
    await runtime.advance(leaseMs / 2 - 1_000);
    expect(await partitions()).toHaveLength(64);
  },
);
