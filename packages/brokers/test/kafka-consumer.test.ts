import { EventEmitter, once } from 'node:events';
import { PassThrough } from 'node:stream';
import { kafkaBroker, type KafkaClient, type KafkaJoin, platformaticClient } from '@quorate/brokers/kafka';
import { deferred, describeError, type Runtime, systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { fromKafka } from '../src/kafka/records.js';
import { readRecord } from '../src/link/formats.js';

it("has the timestamp in the id of another producer's record from timestampIdsFrom on, and always in a link", () => {
  const fetched = {
    topic: 't',
    partition: 1,
    offset: 2n,
    timestamp: 30,
    key: null,
    value: null,
    headers: [],
  };
  const read = (timestampIdsFrom: number) => fromKafka(fetched, { codecs: new Map(), timestampIdsFrom });
  expect([read(30).record.id, read(31).record.id]).toEqual(['t:1:2:30', 't:1:2']);
  expect(readRecord(read(31), ['t'], systemRuntime)).toMatchObject({ id: 't:1:2:30', key: 't:1:2:30' });
});

it('a key ends with its newest message when a rebalance repeats a partition that stayed', async () => {
  const partition = { topic: 't', partition: 0 };
  const joined = deferred<KafkaJoin>();
  let committed: bigint | undefined;
  // A server cannot be told at which message to rebalance.
  const client: KafkaClient = {
    send: () => Promise.resolve(),
    close: () => Promise.resolve(),
    member: (request) => ({
      join() {
        request.assigned([partition]);
        joined.resolve(request);
        return Promise.resolve();
      },
      commit: ([first]) => Promise.resolve((committed = first?.offset)),
      leave: () => Promise.resolve(),
    }),
  };
  const rebalanced = deferred();
  const seen: unknown[] = [];
  await using broker = kafkaBroker(client);
  await broker.subscribe(['t'], 'g', async ({ key, payload }) => {
    if (key === 'k') seen.push(payload);
    if (payload !== 1) await rebalanced.promise;
  });
  const { assigned, receive } = await joined.promise;
  const fetchAll = async (): Promise<void> => {
    for (const [at, name] of ['slow', 'k', 'k'].entries()) {
      const [key, value] = [Buffer.from(name), Buffer.from(String(at))];
      await receive({ ...partition, offset: BigInt(at), key, value, headers: [] });
    }
  };

  await fetchAll();
  await expect.poll(() => seen).toEqual([1, 2]);
  assigned([partition]);
  await fetchAll();
  rebalanced.resolve();
  await expect.poll(() => committed).toBe(3n);
  expect(seen).toEqual([1, 2, 1, 2]);
});

// The client changes `assignments` without an event.
it('follows partitions that come and go after the join, as with the group protocol of Kafka 4', async () => {
  const records = new PassThrough({ objectMode: true });
  const consumer = Object.assign(new EventEmitter(), {
    assignments: [] as { topic: string; partitions: number[] }[],
    consume(_: unknown, done: (error: null, stream: unknown) => void) {
      consumer.emit('consumer:group:join');
      done(null, records);
    },
    metadata: () => Promise.resolve({ topics: new Map() }),
    commit: () => Promise.resolve(),
    close: () => Promise.resolve(),
  });
  const Client = new Proxy(EventEmitter, { construct: () => consumer });
  const options = { clientId: 'tests', bootstrapBrokers: [], groupProtocol: 'consumer' };
  await using broker = kafkaBroker(platformaticClient({ Producer: Client, Consumer: Client }, options));
  const signals: AbortSignal[] = [];
  await broker.subscribe(['t'], 'g', (_, signal) => {
    signals.push(signal);
    return once(signal, 'abort');
  });

  consumer.assignments = [{ topic: 't', partitions: [0] }];
  records.write({ topic: 't', partition: 0, offset: 0n, key: null, value: null, headers: [] });
  await expect.poll(() => signals).toHaveLength(1);
  consumer.assignments = [];
  consumer.emit('consumer:heartbeat:start');
  expect(signals[0]?.aborted).toBe(true);
});

it('reports a loss to retention that the server tells only after the member has stopped waiting', async () => {
  const partition = { topic: 't', partition: 0 };
  const answered = deferred();
  // A server cannot be told which request to hold back.
  const client: KafkaClient = {
    send: () => Promise.resolve(),
    close: () => Promise.resolve(),
    positions: () => answered.promise.then(() => [{ ...partition, committed: 1n, oldest: 5n, next: 9n }]),
    member: (request) => ({
      join: () => Promise.resolve().then(() => request.assigned([partition])),
      commit: () => Promise.resolve(),
      leave: () => Promise.resolve(),
    }),
  };
  const runtime: Runtime = {
    ...systemRuntime,
    setTimer: (delayMs, run, options) =>
      systemRuntime.setTimer(delayMs === 30_000 ? 0 : delayMs, run, options),
  };
  const errors: string[] = [];
  const onError = (error) => errors.push(describeError(error));
  await using broker = kafkaBroker(client, { sessionTimeoutMs: 60_000, runtime, onError });
  await broker.subscribe(['t'], 'g', () => Promise.resolve());
  answered.resolve();
  await expect.poll(() => errors, { timeout: 10_000 }).toEqual([expect.stringContaining('offsets 1 to 4')]);
});

it('commits nothing to a topic that was made again between two records, and joins anew', async () => {
  const partition = { topic: 't', partition: 0 };
  const [joins, errors]: [KafkaJoin[], string[]] = [[], []];
  let offset = -1n;
  // A server cannot be told to make and fill a topic between two fetches.
  const client: KafkaClient = {
    send: () => Promise.resolve(),
    close: () => Promise.resolve(),
    member: (request) => ({
      join: () => Promise.resolve(joins.push(request)).then(() => request.assigned([partition])),
      commit: ([first]) => Promise.resolve((offset = first?.offset ?? offset)),
      committed: () => Promise.resolve([{ ...partition, offset }]),
      leave: () => Promise.resolve(),
    }),
  };
  const onError = (error) => errors.push(describeError(error));
  await using broker = kafkaBroker(client, { sessionTimeoutMs: 300_000, onError });
  await broker.subscribe(['t'], 'g', () => Promise.resolve());
  const record = { ...partition, key: null, value: null, headers: [] };
  await joins[0]?.receive({ ...record, offset: 0n });
  await expect.poll(() => offset).toBe(1n);
  offset = -1n;
  await joins[0]?.receive({ ...record, offset: 1n });
  await expect.poll(() => joins).toHaveLength(2);
  expect([offset, errors[0]]).toEqual([-1n, expect.stringContaining('MESSAGES_LOST')]);
});

it('commits nothing while it is idle, because the topic could be replaced before the commit arrives', async () => {
  const partition = { topic: 't', partition: 0 };
  const commits: unknown[] = [];
  let reads = 0;
  const client: KafkaClient = {
    send: () => Promise.resolve(),
    close: () => Promise.resolve(),
    member: (request) => ({
      join() {
        request.assigned([partition]);
        return request.receive({ ...partition, offset: 0n, key: null, value: null, headers: [] });
      },
      commit: ([first]) => Promise.resolve(commits.push(first?.offset)),
      committed() {
        if (commits.includes(1n)) reads++;
        return Promise.resolve([{ ...partition, offset: 1n }]);
      },
      leave: () => Promise.resolve(),
    }),
  };
  await using broker = kafkaBroker(client, { sessionTimeoutMs: 2_000 });
  await broker.subscribe(['t'], 'g', () => undefined);
  await expect.poll(() => reads).toBeGreaterThan(1);
  expect(commits.filter((offset) => offset === 1n)).toHaveLength(1);
});

/** A member that has committed offset 1 in the topic with the id `old`. The clusters' tests do this with real clients. */
async function memberWithIds() {
  const partition = { topic: 't', partition: 0 };
  const state = {
    cluster: 'first',
    id: 'old',
    reads: 0,
    joins: [] as KafkaJoin[],
    commits: [] as unknown[],
    errors: [] as string[],
  };
  const client: KafkaClient = {
    send: () => Promise.resolve(),
    close: () => Promise.resolve(),
    member: (request) => ({
      join: () => Promise.resolve(state.joins.push(request)).then(() => request.assigned([partition])),
      commit: ([first]) => Promise.resolve(state.commits.push(first?.offset)),
      topicIds() {
        state.reads++;
        return Promise.resolve([{ cluster: state.cluster, topic: 't', id: state.id }]);
      },
      leave: () => Promise.resolve(),
    }),
  };
  const onError = (error) => state.errors.push(describeError(error));
  const broker = kafkaBroker(client, { sessionTimeoutMs: 300_000, onError });
  let handled = 0;
  await broker.subscribe(['t'], 'g', () => handled++);
  const handle = async (offset: number): Promise<void> => {
    await state.joins[0]?.receive({
      ...partition,
      offset: BigInt(offset),
      key: null,
      value: null,
      headers: [],
    });
    await expect.poll(() => handled).toBe(offset + 1);
  };
  await handle(0);
  await expect.poll(() => [state.commits, state.reads]).toEqual([[1n], 2]);
  return { state, broker, handle, partition };
}

it('sets the group back to the start when its last commit before a close has reached a new topic', async () => {
  const { state, broker, handle } = await memberWithIds();
  state.id = 'new';
  await handle(1);
  await broker.close();
  expect(state.commits).toEqual([1n, 2n, 0n]);
  expect(state.errors).toEqual([expect.stringContaining('MESSAGES_LOST')]);
});

it("keeps the group's offsets when the member has joined again in a copy of the cluster", async () => {
  const { state, broker, handle, partition } = await memberWithIds();
  await state.joins[0]?.revoke?.();
  [state.cluster, state.id] = ['copy', 'new'];
  state.joins[0]?.assigned([partition]);
  await handle(1);
  await broker.close();
  expect([state.commits, state.errors]).toEqual([[1n, 2n], []]);
});
