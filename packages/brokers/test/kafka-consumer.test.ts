import { EventEmitter, once } from 'node:events';
import { PassThrough } from 'node:stream';
import { kafkaBroker, type KafkaClient, type KafkaJoin, platformaticClient } from '@quorate/brokers/kafka';
import { deferred, describeError, type Runtime, systemRuntime } from '@quorate/runtime';
import { expect, it } from 'vitest';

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

// The client needs Node 22, and its protocol a newer server than the tests have. It changes `assignments` without an event.
it('follows partitions that come and go after the join, as with the group protocol of Kafka 4', async () => {
  const records = new PassThrough({ objectMode: true });
  const consumer = Object.assign(new EventEmitter(), {
    assignments: [] as { topic: string; partitions: number[] }[],
    consume() {
      consumer.emit('consumer:group:join');
      return Promise.resolve(records);
    },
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
