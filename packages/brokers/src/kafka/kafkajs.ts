// KafkaJS, and the calls that Confluent's client shares with it.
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

export interface Producer extends Connected {
  send(batch: object): Promise<unknown>;
}

export interface Consumer extends Connected {
  on(event: string, listener: (event: never) => void): unknown;
  subscribe(subscription: object): Promise<void>;
  run(config: object): Promise<void>;
  commitOffsets(offsets: readonly object[]): Promise<void>;
}

export interface Admin extends Connected {
  fetchOffsets(
    request: object,
  ): Promise<{ topic: string; partitions: { partition: number; offset: string }[] }[]>;
  fetchTopicOffsets(
    topic: string,
    options: object,
  ): Promise<{ partition: number; low: string; high: string }[]>;
}

interface EachMessage extends KafkaPartition {
  readonly message: {
    key: Buffer | null;
    value: Buffer | null;
    offset: string;
    timestamp: string;
    headers?: object;
  };
  readonly pause: () => () => void;
}

const NO_RETRIES = { retry: { retries: 0 } };

/** KafkaJS as the client of `kafkaBroker`: `kafkajsClient(new Kafka({ brokers }))`. */
export function kafkajsClient(kafka: KafkaFactory): KafkaClient {
  return {
    ...checkedSender(kafka),
    positions: positionReader(kafka),
    member(request) {
      const consumer = kafka.consumer({
        ...groupSettings(request),
        ...sessionSettings(request),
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
      const member = memberOf(
        consumer,
        request,
        () => consumer.subscribe({ topics: request.topics, fromBeginning: true }),
        { autoCommit: false },
      );
      return kafka.admin === undefined ? member : withCommitted(member, kafka, request.group);
    },
  };
}

/**
 * When KafkaJS repeats a call, it leaves out the nodes that have answered. If a partition has moved to one of those, its records
 * are never sent, and the call resolves all the same. So each partition has to be in the answer.
 */
function checkedSender(kafka: KafkaFactory): Omit<KafkaClient, 'member'> {
  const chosen = new WeakMap<KafkaRecord, number>();
  const partitioner = (sent: { message: KafkaRecord; partitionMetadata: unknown[] }): number => {
    const partition = keyHash(sent.message.key) % sent.partitionMetadata.length;
    chosen.set(sent.message, partition);
    return partition;
  };
  const plain = sender(() => kafka.producer({ createPartitioner: () => partitioner } as never) as Producer, {
    acks: ALL_REPLICAS,
  });
  return {
    ...plain,
    async send(topic, records) {
      const answers = (await plain.send(topic, records)) as readonly { readonly partition: number }[];
      const missed = new Set(records.flatMap((record) => chosen.get(record) ?? []));
      for (const { partition } of answers) missed.delete(partition);
      if (missed.size > 0)
        throw new Error(`no leader has confirmed the records of partition ${[...missed].join(', ')}`);
    },
  };
}

/** A consumer of KafkaJS cannot read offsets, so its member also has an admin. */
function withCommitted(member: KafkaMember, kafka: KafkaFactory, groupId: string): KafkaMember {
  const admin = onDemand(() => kafka.admin?.(NO_RETRIES as never) as Admin);
  return {
    ...member,
    async committed(partitions) {
      const topics = [...new Set(partitions.map(({ topic }) => topic))];
      try {
        return (await (await admin.get()).fetchOffsets({ groupId, topics })).flatMap((one) =>
          one.partitions.map(({ partition, offset }) => ({
            topic: one.topic,
            partition,
            offset: BigInt(offset),
          })),
        );
      } catch (error) {
        admin.drop();
        throw error;
      }
    },
    leave() {
      admin.drop();
      return member.leave();
    },
  };
}

/** KafkaJS drops the broker's answer when it asks for a group's coordinator, so a refusal looks like a missing server. */
function explained(error: unknown, group: string): unknown {
  if (!isError(error) || error.name !== 'KafkaJSGroupCoordinatorNotFound') return error;
  const message = `the group's coordinator is down, or this client is not authorized to read group ${JSON.stringify(group)}`;
  return new Error(message, { cause: error });
}

/** The settings of a consumer. With the default age of metadata, an added partition would wait for five minutes. */
export function groupSettings({ group, sessionTimeoutMs }: KafkaJoin): object {
  return { groupId: group, maxWaitTimeInMs: FETCH_WAIT_MS, metadataMaxAge: sessionTimeoutMs };
}

/** Its further settings in the classic group protocol. */
export function sessionSettings({ sessionTimeoutMs, heartbeatMs }: KafkaJoin): object {
  return { sessionTimeout: sessionTimeoutMs, heartbeatInterval: heartbeatMs };
}

/** Reads positions on a connection of their own, which is needed too seldom to be kept. */
function positionReader(kafka: KafkaFactory): NonNullable<KafkaClient['positions']> {
  return async (groupId, topic) => {
    const admin = kafka.admin?.(NO_RETRIES as never) as Admin | undefined;
    return admin === undefined ? [] : readPositions(admin, groupId, topic);
  };
}

/** Connects an admin, reads the positions of a group, and disconnects it. */
export async function readPositions(admin: Admin, groupId: string, topic: string): Promise<KafkaPosition[]> {
  try {
    await admin.connect();
    // Confluent's default is five seconds for three requests.
    const timeout = 25_000;
    const [ofGroup] = await admin.fetchOffsets({ groupId, topics: [topic], timeout });
    const committed = new Map(ofGroup?.partitions.map(({ partition, offset }) => [partition, offset]));
    return (await admin.fetchTopicOffsets(topic, { timeout })).map(({ partition, low, high }) => ({
      topic,
      partition,
      committed: BigInt(committed.get(partition) ?? -1),
      oldest: BigInt(low),
      next: BigInt(high),
    }));
  } finally {
    await admin.disconnect();
  }
}

/** A client that connects when it is first needed, and again after `drop`: KafkaJS keeps a connection whose requests time out. */
function onDemand<T extends Connected>(
  create: () => T,
): { readonly get: () => Promise<T>; readonly drop: () => void; readonly close: () => Promise<void> } {
  let connected: Promise<T> | undefined;
  const connect = async (): Promise<T> => {
    const client = create();
    await client.connect();
    return client;
  };
  const close = async (): Promise<void> => {
    const client = await connected?.catch(() => undefined);
    await client?.disconnect();
  };
  return {
    get() {
      const own: Promise<T> = (connected ??= connect().catch((error: unknown) => {
        if (connected === own) connected = undefined;
        throw error;
      }));
      return own;
    },
    drop() {
      close().catch(() => undefined);
      connected = undefined;
    },
    close,
  };
}

/** Sends through one producer. */
export function sender(create: () => Producer, sendSettings?: object): Omit<KafkaClient, 'member'> {
  const { get, drop, close } = onDemand(create);
  return {
    send: async (topic, messages) => (await get()).send({ topic, messages, ...sendSettings }),
    reconnect: drop,
    close,
  };
}

/** A member over a consumer that is not connected yet. */
export function memberOf(
  consumer: Consumer,
  { receive }: KafkaJoin,
  subscribe: () => Promise<void>,
  runSettings?: object,
): KafkaMember {
  const eachMessage = ({ topic, partition, message, pause }: EachMessage): Promise<void> => {
    const { key, value, offset, timestamp, headers = {} } = message;
    return receive(
      {
        topic,
        partition,
        offset: BigInt(offset),
        timestamp: Number(timestamp),
        key,
        value,
        headers: Object.entries(headers),
      },
      pause,
    );
  };
  return {
    async join() {
      await consumer.connect();
      await subscribe();
      await consumer.run({ eachMessage, ...runSettings });
    },
    commit: (offsets) =>
      consumer.commitOffsets(offsets.map((one) => ({ ...one, offset: String(one.offset) }))),
    leave: () => consumer.disconnect(),
  };
}
