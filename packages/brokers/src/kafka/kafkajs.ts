// KafkaJS, and Confluent's client, which has the same calls and takes its settings in other places.
import { isError } from '@quorate/runtime/internal';
import { assignerBySubscription } from './assigner.js';
import {
  ALL_REPLICAS,
  FETCH_WAIT_MS,
  type KafkaClient,
  type KafkaJoin,
  type KafkaMember,
  type KafkaPartition,
  type KafkaPosition,
  type KafkaRecord,
} from './client.js';
import { keyHash } from '../driver/key-hash.js';

/** A `Kafka` of `kafkajs` (2), or a `KafkaJS.Kafka` of `@confluentinc/kafka-javascript` (1). */
export interface KafkaFactory {
  producer(config: never): object;
  consumer(config: never): object;
  admin?(config: never): object;
}

interface Connected {
  connect(): Promise<void>;
  disconnect(): Promise<void>;
}

interface Producer extends Connected {
  send(batch: object): Promise<unknown>;
}

interface Consumer extends Connected {
  on(event: string, listener: (event: never) => void): unknown;
  subscribe(subscription: object): Promise<void>;
  run(config: object): Promise<void>;
  commitOffsets(offsets: readonly object[]): Promise<void>;
}

interface Admin extends Connected {
  fetchOffsets(request: object): Promise<{ partitions: { partition: number; offset: string }[] }[]>;
  fetchTopicOffsets(topic: string): Promise<{ partition: number; low: string; high: string }[]>;
}

interface EachMessage extends KafkaPartition {
  readonly message: { key: Buffer | null; value: Buffer | null; offset: string; headers?: object };
  readonly pause: () => () => void;
}

/** KafkaJS as the client of `kafkaBroker`: `kafkajsClient(new Kafka({ brokers }))`. */
export function kafkajsClient(kafka: KafkaFactory): KafkaClient {
  const createPartitioner = () => (sent: { message: KafkaRecord; partitionMetadata: unknown[] }) =>
    keyHash(sent.message.key) % sent.partitionMetadata.length;
  return {
    ...sender(() => kafka.producer({ createPartitioner } as never) as Producer, { acks: ALL_REPLICAS }),
    positions: positionReader(kafka, { retry: { retries: 0 } }),
    member(request) {
      const consumer = kafka.consumer({
        ...groupSettings(request),
        partitionAssigners: [assignerBySubscription],
        // A restart by the client would go on after `leave`.
        retry: { restartOnFailure: () => Promise.resolve(false) },
      } as never) as Consumer;
      consumer.on(
        'consumer.group_join',
        (event: { payload: { memberAssignment: Record<string, number[]> } }) => {
          const topics = Object.entries(event.payload.memberAssignment);
          request.assigned(topics.flatMap(([topic, all]) => all.map((partition) => ({ topic, partition }))));
        },
      );
      consumer.on('consumer.crash', (event: { payload: { error: unknown } }) => {
        request.ended(explained(event.payload.error, request.group));
      });
      return memberOf(consumer, request, { fromBeginning: true }, { autoCommit: false });
    },
  };
}

/** KafkaJS drops the broker's answer when it asks for a group's coordinator, so a refusal looks like a missing server. */
function explained(error: unknown, group: string): unknown {
  if (!isError(error) || error.name !== 'KafkaJSGroupCoordinatorNotFound') return error;
  const message = `the group's coordinator is down, or this client is not authorized to read group ${JSON.stringify(group)}`;
  return new Error(message, { cause: error });
}

/** The code with which librdkafka announces an assignment. */
const ASSIGN_PARTITIONS = -175;

/** Confluent's client as the client of `kafkaBroker`: `confluentClient(new KafkaJS.Kafka({ kafkaJS: { brokers } }))`. */
export function confluentClient(kafka: KafkaFactory): KafkaClient {
  // librdkafka splits a call into batches as it likes; only an idempotent producer keeps their order over retries.
  const settings = { partitioner: 'murmur2', kafkaJS: { acks: ALL_REPLICAS, idempotent: true } };
  return {
    ...sender(() => kafka.producer(settings as never) as Producer),
    positions: positionReader(kafka, {}),
    member(request) {
      const consumer = kafka.consumer({
        kafkaJS: { ...groupSettings(request), fromBeginning: true, autoCommit: false },
        'partition.assignment.strategy': 'roundrobin',
        rebalance_cb({ code }: { code: number }, partitions: KafkaPartition[]) {
          if (code === ASSIGN_PARTITIONS) request.assigned(partitions);
        },
      } as never) as Consumer;
      return memberOf(consumer, request);
    },
  };
}

function groupSettings({ group, sessionTimeoutMs, heartbeatMs }: KafkaJoin): object {
  return {
    groupId: group,
    sessionTimeout: sessionTimeoutMs,
    heartbeatInterval: heartbeatMs,
    maxWaitTimeInMs: FETCH_WAIT_MS,
  };
}

/** Reads positions on a connection of their own, which is needed too seldom to be kept. */
function positionReader(kafka: KafkaFactory, settings: object): NonNullable<KafkaClient['positions']> {
  return async (groupId, topic): Promise<KafkaPosition[]> => {
    const admin = kafka.admin?.(settings as never) as Admin | undefined;
    if (admin === undefined) return [];
    try {
      await admin.connect();
      const [ofGroup] = await admin.fetchOffsets({ groupId, topics: [topic] });
      const committed = new Map(ofGroup?.partitions.map(({ partition, offset }) => [partition, offset]));
      return (await admin.fetchTopicOffsets(topic)).map(({ partition, low, high }) => ({
        topic,
        partition,
        committed: BigInt(committed.get(partition) ?? -1),
        oldest: BigInt(low),
        next: BigInt(high),
      }));
    } finally {
      await admin.disconnect();
    }
  };
}

/** Sends through a producer that connects when it is first needed. */
function sender(create: () => Producer, sendSettings?: object): Omit<KafkaClient, 'member'> {
  let connected: Promise<Producer> | undefined;
  const connect = async (): Promise<Producer> => {
    const producer = create();
    await producer.connect();
    return producer;
  };
  const close = async (): Promise<void> => {
    const producer = await connected?.catch(() => undefined);
    await producer?.disconnect();
  };
  return {
    async send(topic, messages) {
      connected ??= connect().catch((error: unknown) => {
        connected = undefined;
        throw error;
      });
      return (await connected).send({ topic, messages, ...sendSettings });
    },
    // KafkaJS keeps a connection on which its requests time out.
    reconnect() {
      close().catch(() => undefined);
      connected = undefined;
    },
    close,
  };
}

function memberOf(
  consumer: Consumer,
  { topics, receive }: KafkaJoin,
  subscribeSettings?: object,
  runSettings?: object,
): KafkaMember {
  const eachMessage = ({ topic, partition, message, pause }: EachMessage): Promise<void> => {
    const { key, value, offset, headers = {} } = message;
    return receive(
      { topic, partition, offset: BigInt(offset), key, value, headers: Object.entries(headers) },
      pause,
    );
  };
  return {
    async join() {
      await consumer.connect();
      await consumer.subscribe({ topics, ...subscribeSettings });
      await consumer.run({ eachMessage, ...runSettings });
    },
    commit: (offsets) =>
      consumer.commitOffsets(offsets.map((one) => ({ ...one, offset: String(one.offset) }))),
    leave: () => consumer.disconnect(),
  };
}
