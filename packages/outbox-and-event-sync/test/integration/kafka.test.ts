// With KafkaJS; `npm run kafka-clients` runs the same with the other clients.
import type { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import { connect, type Socket } from 'node:net';
import type { ReceivedMessage } from '@quorate/outbox-and-event-sync';
import { conformance } from '@quorate/outbox-and-event-sync/conformance';
import {
  confluentClient,
  type KafkaFactory,
  kafkaBroker,
  type KafkaClient,
  kafkajsClient,
  platformaticClient,
} from '@quorate/outbox-and-event-sync/kafka';
import { abortable, deferred, systemRuntime } from '@quorate/runtime';
import { service } from '@quorate/testing';
import {
  type ConsumerConfig,
  type ISocketFactory,
  Kafka,
  logLevel,
  type PartitionAssigner,
  PartitionAssigners,
  Partitioners,
} from 'kafkajs';
import { describe, expect, it, vi } from 'vitest';
import { keyHash } from '../../src/brokers/kafka/client.js';
import { message, NEVER, newName } from './broker-messages.js';

// Groups wait seconds for their members, so the checks run side by side.
vi.setConfig({ maxConcurrency: 16 });

const brokers = (await service('kafka')).split(',');
const OPTIONS = { sessionTimeoutMs: 6_000, onError: () => undefined };
/** By default KafkaJS gives a connection one second. */
const CONFIG = { brokers, logLevel: logLevel.NOTHING, connectionTimeout: 30_000 };
const newKafka = (): Kafka => new Kafka(CONFIG);

const load = createRequire(`${process.env['KAFKA_CLIENT_FOLDER'] ?? ''}/`);

/** The mock cluster refuses a member that asks for its partitions after the leader has sent them. Kafka does not. */
const leaderLast: PartitionAssigner = (config) => {
  const assigner = PartitionAssigners.roundRobin(config);
  return {
    ...assigner,
    async assign(group) {
      for (let trip = 0; trip < 20; trip++) await config.cluster.refreshMetadata();
      return assigner.assign(group);
    },
  };
};

/** Makes a client of `@platformatic/kafka` get along with the mock cluster of librdkafka 2.0.2. It has no options for that. */
function fitToMockCluster(client: object): void {
  const { kApis, kMetadata } = load('./node_modules/@platformatic/kafka/dist/clients/base/base.js') as Record<
    'kApis' | 'kMetadata',
    symbol
  >;
  // It cannot read the answer to a newer ListOffsets.
  let apis: { name: string }[] = [];
  Object.defineProperty(client, kApis, {
    get: () => apis.map((api) => (api.name === 'ListOffsets' ? { ...api, maxVersion: 3 } : api)),
    set: (offered: typeof apis) => (apis = offered),
  });
  // Only the leader of a group looks at the metadata before it assigns: see `leaderLast`.
  const metadata = Reflect.get(client, kMetadata) as (...given: unknown[]) => void;
  Reflect.set(client, kMetadata, (...given: unknown[]) =>
    systemRuntime.setTimer(100, () => metadata.apply(client, given)),
  );
}

/** Each client adds its sockets to the list. A proxy could not cut them: clients go to the address that the server names. */
const clients = {
  kafkajs(sockets: Socket[] = []): KafkaClient {
    const socketFactory: ISocketFactory = ({ host, port, onConnect }) => {
      const socket = connect({ host, port, noDelay: true }, onConnect);
      sockets.push(socket);
      return socket;
    };
    const kafka = new Kafka({ ...CONFIG, socketFactory });
    return kafkajsClient({
      producer: (config) => kafka.producer(config),
      consumer: (config: ConsumerConfig) => kafka.consumer({ ...config, partitionAssigners: [leaderLast] }),
    });
  },
  platformatic(sockets: Socket[] = []): KafkaClient {
    type Client = new (options: object) => EventEmitter;
    const { Producer, Consumer } = load('@platformatic/kafka') as Record<'Producer' | 'Consumer', Client>;
    const watched = (Base: Client): Client =>
      class extends Base {
        constructor(options: object) {
          super(options);
          fitToMockCluster(this);
          this.on('client:broker:connect', (event: { connection: { socket: Socket } }) =>
            sockets.push(event.connection.socket),
          );
        }
      };
    return platformaticClient(
      { Producer: watched(Producer), Consumer: watched(Consumer) },
      { clientId: 'tests', bootstrapBrokers: brokers, autocreateTopics: true },
    );
  },
  /** Its sockets are in native code, so none is cut. */
  confluent(): KafkaClient {
    const { KafkaJS } = load('@confluentinc/kafka-javascript') as {
      KafkaJS: { Kafka: new (config: object) => KafkaFactory };
    };
    return confluentClient(new KafkaJS.Kafka({ kafkaJS: { brokers, logLevel: 0 } }));
  },
};
const name = (process.env['KAFKA_CLIENT'] ?? 'kafkajs') as keyof typeof clients;
const newClient = (sockets?: Socket[]): KafkaClient => clients[name](sockets);

conformance({
  name: `a broker over ${name} conforms`,
  runner: { describe: describe.concurrent, it },
  restarts: false,
  timeoutMs: 200_000,
  setup() {
    const sockets: Socket[] = [];
    return {
      open: () => kafkaBroker(newClient(sockets), OPTIONS),
      cut() {
        for (const socket of sockets.splice(0)) socket.destroy(new Error('the connection was cut'));
      },
    };
  },
});

it.concurrent(`${name} commits no offset beyond a message that is not finished`, async () => {
  const topic = newName();
  await using broker = kafkaBroker(newClient(), OPTIONS);
  await broker.publish(
    [0, 1, 2].map((n) => message(topic, 'a', n)),
    NEVER,
  );
  const last = deferred();
  const holdFirst = async ({ payload }: ReceivedMessage, signal: AbortSignal): Promise<void> => {
    if (payload === 0) await abortable(deferred().promise, signal);
    if (payload === 2) last.resolve();
  };
  const first = await broker.subscribe([topic], topic, holdFirst, { orderBy: 'none' });
  await last.promise;
  await first.close({ drainMs: 0 });
  const next = deferred<unknown>();
  await broker.subscribe([topic], topic, ({ payload }) => next.resolve(payload));
  expect(await next.promise).toBe(0);
});

it.concurrent(`${name} sends each key to the partition of its hash`, async ({ expect }) => {
  const topic = newName();
  const keys = Array.from({ length: 20 }, (_, n) => `customer-${'7'.repeat(n)}`);
  const client = newClient();
  const found = new Map<string, number>();
  let count = 0;
  const member: KafkaClient['member'] = (request) =>
    client.member({
      ...request,
      assigned(partitions) {
        count = partitions.length;
        request.assigned(partitions);
      },
      receive(record) {
        found.set(String(record.key), record.partition);
        return request.receive(record);
      },
    });
  await using broker = kafkaBroker({ ...client, member }, OPTIONS);
  await broker.publish(
    keys.map((key) => message(topic, key, 1)),
    NEVER,
  );
  await broker.subscribe([topic], topic, () => undefined);
  await expect.poll(() => found.size).toBe(keys.length);
  expect(found).toEqual(new Map(keys.map((key) => [key, keyHash(Buffer.from(key)) % count])));
});

it.concurrent(
  `${name} hands partitions over while it is full, and aborts their handlers`,
  async ({ expect }) => {
    const topic = newName();
    await using broker = kafkaBroker(newClient(), OPTIONS);
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
    await broker.publish(
      keys.map((key) => message(topic, key, 1)),
      NEVER,
    );
    const held = new Map<string, AbortSignal>();
    const hold = ({ key }: ReceivedMessage, signal: AbortSignal): Promise<void> => {
      held.set(key, signal);
      return abortable(deferred().promise, signal);
    };
    const first = await broker.subscribe([topic], topic, hold, { maxInFlight: 20, concurrency: 20 });
    await expect.poll(() => held.size).toBe(20);
    const taken = new Set<string>();
    await broker.subscribe([topic], topic, ({ key }) => taken.add(key));
    await expect.poll(() => taken.size > 0 && [...taken].every((key) => held.get(key)?.aborted)).toBe(true);
    await first.close({ drainMs: 0 });
    await expect.poll(() => taken.size).toBe(20);
  },
);

it.concurrent('gives a record of another producer its position as its id', async () => {
  const topic = newName();
  const producer = newKafka().producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic, messages: [{ partition: 0, value: null }] });
  await producer.disconnect();
  const received = deferred<ReceivedMessage>();
  await using broker = kafkaBroker(newClient(), OPTIONS);
  await broker.subscribe([topic], topic, received.resolve);
  expect(await received.promise).toMatchObject({ id: `${topic}:0:0`, key: '', payload: null });
});

it.concurrent('names the position of a record that is too large for a dead letter, and goes on', async () => {
  const topic = newName();
  const producer = newKafka().producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({
    topic,
    messages: ['x'.repeat(999_000), '1'].map((value) => ({ partition: 0, value })),
  });
  await producer.disconnect();
  const [next, dead] = [deferred<ReceivedMessage>(), deferred<ReceivedMessage>()];
  await using broker = kafkaBroker(newClient(), OPTIONS);
  await broker.subscribe([topic], topic, next.resolve);
  expect(await next.promise).toMatchObject({ payload: 1 });
  await broker.subscribe([`${topic}.dead`], `${topic}.dead`, dead.resolve);
  expect(await dead.promise).toMatchObject({
    payload: null,
    headers: { 'dead-letter-origin': `${topic}:0:0` },
  });
});

it('chooses the partition as the Java-compatible partitioner does, also among twelve', () => {
  const partitionMetadata = Array.from({ length: 12 }, (_, partitionId) => ({
    partitionId,
    leader: 0,
  })) as never;
  const java = Partitioners.DefaultPartitioner();
  for (let n = 0; n < 500; n++) {
    const key = Buffer.from(`${'ä-'.repeat(n % 9)}${n}`);
    expect(keyHash(key) % 12).toBe(java({ topic: 't', partitionMetadata, message: { key, value: null } }));
  }
});

it('splits a call into batches that a server takes, and refuses only the topic whose name is invalid', async () => {
  const topic = newName();
  const client = newClient();
  const send = vi.fn(client.send);
  await using broker = kafkaBroker({ ...client, send });
  const large = [1, 2, 3].map(() => message(topic, 'a', 'x'.repeat(400_000)));
  expect(await broker.publish([message('order placed', 'a', 1), ...large], NEVER)).toMatchObject([
    { failed: { code: 'INVALID_OPTION' }, retryAfterMs: Number.POSITIVE_INFINITY },
    ...large.map(() => 'published'),
  ]);
  expect(send.mock.calls.map(([, batch]) => batch.length)).toEqual([2, 1]);
  await expect(broker.subscribe(['order placed'], 'mailer', () => undefined)).rejects.toThrow(
    '249 ASCII letters',
  );
});

it('says that Kafka is away, and names the adapter that a bare client needs', async () => {
  const away = new Kafka({ brokers: ['127.0.0.1:1'], logLevel: logLevel.NOTHING, retry: { retries: 0 } });
  await using broker = kafkaBroker(kafkajsClient(away));
  const unavailable = { code: 'BROKER_UNAVAILABLE' };
  expect(await broker.publish([message('orders', 'a', 1)], NEVER)).toMatchObject([{ failed: unavailable }]);
  await expect(broker.subscribe(['orders'], 'mailer', () => undefined)).rejects.toMatchObject(unavailable);
  expect(() => kafkaBroker(away as never)).toThrow('kafkajsClient');
});
