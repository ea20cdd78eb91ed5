// KafkaJS, and the calls that Confluent's client shares with it.
import { DeadlineError } from '@quorate/runtime';
import { isError } from '@quorate/runtime/internal';
import { assignerBySubscription, type Cluster } from './assigner.js';
import {
  ALL_REPLICAS,
  FETCH_WAIT_MS,
  type FetchedRecord,
  handoverMs,
  type KafkaClient,
  type KafkaJoin,
  type KafkaMember,
  type KafkaPartition,
  type KafkaPosition,
  type KafkaRecord,
  METADATA_AGE_MS,
  partitionName,
} from './client.js';
import { intercept } from './failures.js';
import { type KafkajsNode, readTopicIds } from './topic-ids.js';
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
  seek(position: object): void;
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
  readonly message: Pick<FetchedRecord, 'key' | 'value'> & {
    offset: string;
    timestamp: string;
    headers?: object;
  };
  readonly pause: () => () => void;
}

interface Fetcher {
  fetch: (request: {
    topics: { topic: string; partitions: { partition: number; fetchOffset: string }[] }[];
  }) => Promise<unknown>;
}

interface GroupCluster extends Cluster {
  findGroupCoordinator: (request: object) => Promise<KafkajsNode>;
  findBroker: (request: object) => Promise<Fetcher>;
}

const NO_RETRIES = { retry: { retries: 0 } };

/** KafkaJS as the client of `kafkaBroker`: `kafkajsClient(new Kafka({ brokers }))`. */
export function kafkajsClient(kafka: KafkaFactory): KafkaClient {
  return {
    ...checkedSender(kafka),
    async partitions(topic) {
      // An admin would not let the server create the topic, and a producer does not tell its partitions.
      const { consumer, cluster } = consumerOf(kafka, { groupId: topic, ...NO_RETRIES });
      try {
        await consumer.connect();
        await consumer.subscribe({ topics: [topic] });
        return cluster?.findTopicPartitionMetadata(topic).length ?? 1;
      } finally {
        await consumer.disconnect();
      }
    },
    // On a connection of their own, which is needed too seldom to be kept.
    positions: async (group, topic) =>
      kafka.admin === undefined ? [] : readPositions(kafka.admin(NO_RETRIES as never) as Admin, group, topic),
    member: (request) => kafkajsMember(kafka, request),
  };
}

/** KafkaJS shows its cluster to assigners. Under their second name, the other clients can share the group. */
function consumerOf(
  kafka: KafkaFactory,
  settings: object,
): { consumer: Consumer; cluster: GroupCluster | undefined } {
  let cluster: GroupCluster | undefined;
  const partitionAssigners = ['RoundRobinAssigner', 'roundrobin'].map(
    (name) => (given: { cluster: GroupCluster }) => assignerBySubscription(name, (cluster = given.cluster)),
  );
  const consumer = kafka.consumer({ ...settings, partitionAssigners } as never) as Consumer;
  return { consumer, cluster };
}

function kafkajsMember(kafka: KafkaFactory, request: KafkaJoin): KafkaMember {
  const { group, topics, sessionTimeoutMs } = request;
  const { consumer, cluster } = consumerOf(kafka, {
    ...groupSettings(request),
    ...sessionSettings(request),
    rebalanceTimeout: Math.max(60_000, handoverMs(sessionTimeoutMs) + sessionTimeoutMs),
    // A restart by the client would go on after `leave`.
    retry: { restartOnFailure: () => Promise.resolve(false) },
  });
  consumer.on('consumer.group_join', (event: { payload: { memberAssignment: Record<string, number[]> } }) => {
    const shares = Object.entries(event.payload.memberAssignment);
    request.assigned(shares.flatMap(([topic, all]) => all.map((partition) => ({ topic, partition }))));
  });
  consumer.on('consumer.crash', (event: { payload: { error: unknown } }) => {
    request.ended(explained(event.payload.error, group));
  });
  endWhenSilent(consumer, request);
  let hasLeft = false;
  let coordinator: KafkajsNode | undefined;
  const subscribe = (): Promise<void> => {
    // Each join begins with this call, and KafkaJS waits for none of its events.
    intercept(request, cluster, 'findGroupCoordinator', (find) => async (wanted) => {
      await request.revoke?.();
      if (hasLeft) throw new Error('the member has left its group');
      return (coordinator = await find(wanted));
    });
    watchFetches(cluster, request);
    return consumer.subscribe({ topics, fromBeginning: true });
  };
  const member = memberOf(consumer, request, subscribe, { autoCommit: false });
  // A consumer of KafkaJS cannot read offsets.
  const admin = onDemand(() => kafka.admin?.(NO_RETRIES as never) as Admin);
  const committed: KafkaMember['committed'] = async () => {
    try {
      return (await (await admin.get()).fetchOffsets({ groupId: group, topics })).flatMap(
        ({ topic, partitions }) =>
          partitions.map(({ partition, offset }) => ({ topic, partition, offset: BigInt(offset) })),
      );
    } catch (error) {
      admin.drop();
      throw error;
    }
  };
  return {
    ...member,
    ...(kafka.admin && { committed }),
    topicIds: (wanted) => readTopicIds(coordinator, wanted),
    seek: (one) => consumer.seek({ ...one, offset: String(one.offset) }),
    leave() {
      hasLeft = true;
      admin.drop();
      return member.leave();
    },
  };
}

/**
 * KafkaJS repeats a request that timed out on the same connection, so only a new member gets past a silent one. After a session
 * without any answer the group has dropped this member, and ending it costs no further rebalance.
 */
function endWhenSilent(consumer: Consumer, { sessionTimeoutMs, ended }: KafkaJoin): void {
  let hasJoined = false;
  let answeredAtMs = 0;
  consumer.on('consumer.group_join', () => (hasJoined = true));
  consumer.on('consumer.network.request', (event: { timestamp: number }) => (answeredAtMs = event.timestamp));
  consumer.on('consumer.network.request_timeout', (event: { timestamp: number }) => {
    if (hasJoined && event.timestamp - answeredAtMs >= sessionTimeoutMs)
      ended(new DeadlineError(sessionTimeoutMs, 'waiting for an answer of the server'));
  });
}

/** KafkaJS fetches when it has handed over all records that it had, so each request has its position. */
function watchFetches(cluster: GroupCluster | undefined, request: KafkaJoin): void {
  const [watched, outOfRange] = [new WeakSet<Fetcher>(), new Set<string>()];
  const watch =
    (fetch: Fetcher['fetch']): Fetcher['fetch'] =>
    (wanted) => {
      for (const { topic, partitions } of wanted.topics)
        for (const { partition, fetchOffset } of partitions) {
          const position = { topic, partition, offset: BigInt(fetchOffset) };
          request.moved?.(position, outOfRange.delete(partitionName(position)) ? position.offset : undefined);
        }
      return fetch(wanted).catch((error: unknown) => {
        if (isError(error) && error.name === 'KafkaJSOffsetOutOfRange')
          outOfRange.add(partitionName(error as never));
        throw error;
      });
    };
  intercept(request, cluster, 'findBroker', (find) => async (wanted) => {
    const broker = await find(wanted);
    if (!watched.has(broker)) intercept(request, broker, 'fetch', watch);
    watched.add(broker);
    return broker;
  });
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
  const settings = { createPartitioner: () => partitioner, metadataMaxAge: METADATA_AGE_MS };
  const { get, drop, close } = onDemand(() => kafka.producer(settings as never) as Producer);
  return {
    reconnect: drop,
    close,
    async send(topic, records) {
      const batch = { topic, messages: records, acks: ALL_REPLICAS };
      const answers = (await (await get()).send(batch)) as readonly { readonly partition: number }[];
      const missed = new Set(records.flatMap((record) => chosen.get(record) ?? []));
      for (const { partition } of answers) missed.delete(partition);
      if (missed.size > 0)
        throw new Error(`no leader has confirmed the records of partition ${[...missed].join(', ')}`);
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
export function onDemand<T extends Connected>(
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

/** A member over a consumer that is not connected yet. */
export function memberOf(
  consumer: Consumer,
  { receive }: Pick<KafkaJoin, 'receive'>,
  subscribe: () => Promise<void>,
  runSettings?: object,
): KafkaMember {
  const eachMessage = ({ topic, partition, message, pause }: EachMessage): Promise<void> => {
    const { key, value, headers = {} } = message;
    const [offset, timestamp] = [BigInt(message.offset), Number(message.timestamp)];
    return receive(
      { topic, partition, offset, timestamp, key, value, headers: Object.entries(headers) },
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
