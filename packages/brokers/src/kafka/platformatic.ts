// The client `@platformatic/kafka`. Each of its defaults that could lose a message is set here.
import type { EventEmitter } from 'node:events';
import type { Readable } from 'node:stream';
import { platformaticAssigner } from './assigner.js';
import {
  ALL_REPLICAS,
  FETCH_WAIT_MS,
  type FetchedRecord,
  type KafkaClient,
  type KafkaJoin,
  type KafkaMember,
  type KafkaPosition,
  type KafkaRecord,
} from './client.js';
import { keyHash } from '../driver/key-hash.js';

/** The two classes of `@platformatic/kafka` (2) that the broker needs. */
export interface PlatformaticClasses {
  readonly Producer: new (options: never) => object;
  readonly Consumer: new (options: never) => object;
}

/** The options that all clients of `@platformatic/kafka` share, such as `tls` and `sasl`. */
export interface PlatformaticOptions extends Readonly<Record<string, unknown>> {
  readonly clientId: string;
  readonly bootstrapBrokers: readonly unknown[];
}

interface Producer {
  send(options: object): Promise<unknown>;
  close(): Promise<void>;
}

interface Metadata {
  readonly topics: Map<string, { id: string; partitionsCount: number }>;
}

interface Consumer extends EventEmitter {
  readonly assignments: readonly { topic: string; partitions: number[] }[] | null;
  consume(options: object): Promise<Readable>;
  commit(options: object): Promise<void>;
  listOffsets(options: object): Promise<Map<string, bigint[]>>;
  listCommittedOffsets(options: object): Promise<Map<string, bigint[]>>;
  metadata(options: object, callback?: (error: Error | null, metadata?: Metadata) => void): Promise<Metadata>;
  close(force: boolean): Promise<void>;
}

/**
 * `@platformatic/kafka` as the client of `kafkaBroker`:
 * `platformaticClient({ Producer, Consumer }, { clientId, bootstrapBrokers })`.
 */
export function platformaticClient(classes: PlatformaticClasses, options: PlatformaticOptions): KafkaClient {
  const text = (value: string): Buffer => Buffer.from(value);
  const producer = new classes.Producer({
    ...options,
    serializers: { headerKey: text, headerValue: text },
    // The client takes the remainder.
    partitioner: ({ key }: KafkaRecord) => keyHash(key),
  } as never) as Producer;
  return {
    send: (topic, records) =>
      producer.send({ acks: ALL_REPLICAS, messages: records.map((record) => ({ topic, ...record })) }),
    member(request) {
      const consumer = new classes.Consumer({
        ...(options['protocols'] === undefined && { partitionAssigner: platformaticAssigner }),
        ...options,
        groupId: request.group,
        sessionTimeout: request.sessionTimeoutMs,
        rebalanceTimeout: 2 * request.sessionTimeoutMs,
        heartbeatInterval: request.heartbeatMs,
        maxWaitTime: FETCH_WAIT_MS,
      } as never) as Consumer;
      return memberOf(consumer, request, options['groupProtocol'] === 'consumer');
    },
    async positions(groupId, topic) {
      // In the new protocol the client asks as a member, and the server refuses one that has not joined.
      const settings = { ...options, groupId, groupProtocol: 'classic', retries: 0 };
      const consumer = new classes.Consumer(settings as never) as Consumer;
      return positionsOf(consumer, topic).finally(() => consumer.close(true));
    },
    close: () => producer.close(),
  };
}

/** The timestamps that ask for the oldest offset, and for the next. */
const EARLIEST = -2n;
const LATEST = -1n;

async function positionsOf(consumer: Consumer, topic: string): Promise<KafkaPosition[]> {
  const oldest = (await consumer.listOffsets({ topics: [topic], timestamp: EARLIEST })).get(topic) ?? [];
  const committed = await consumer.listCommittedOffsets({
    topics: [{ topic, partitions: [...oldest.keys()] }],
  });
  const next = (await consumer.listOffsets({ topics: [topic], timestamp: LATEST })).get(topic);
  return oldest.map((offset, partition) => ({
    topic,
    partition,
    committed: committed.get(topic)?.[partition] ?? -1n,
    oldest: offset,
    next: next?.[partition] ?? offset,
  }));
}

/** The server's code for a member whose session has ended. */
const UNKNOWN_MEMBER_ID = 25;

/**
 * The client ends the process with an uncaught error when it is assigned a partition that its cached metadata lacks. Its stream
 * asks for the metadata before each fetch, so an error there ends only the member.
 */
function refuseStaleMetadata(consumer: Consumer): void {
  const read = consumer.metadata.bind(consumer);
  const isStale = ({ topics }: Metadata): boolean =>
    (consumer.assignments ?? []).some(
      ({ topic, partitions }) => Math.max(...partitions) >= (topics.get(topic)?.partitionsCount ?? Infinity),
    );
  consumer.metadata = (options, callback) =>
    read(
      options,
      callback &&
        ((error, metadata) =>
          callback(
            metadata && isStale(metadata) ? new Error('a topic has got more partitions') : error,
            metadata,
          )),
    );
}

function memberOf(
  consumer: Consumer,
  { topics, assigned, receive, ended }: KafkaJoin,
  isIncremental: boolean,
): KafkaMember {
  let stream: Readable | undefined;
  let known = consumer.assignments;
  // With the group protocol of Kafka 4 (KIP-848) partitions come and go with heartbeats, and the client has no event for that.
  const hasChanged = (): boolean => isIncremental && consumer.assignments !== known;
  const announce = (): void => {
    known = consumer.assignments;
    assigned(
      (known ?? []).flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition }))),
    );
  };
  const receiveAll = async (records: AsyncIterable<FetchedRecord>): Promise<void> => {
    for await (const record of records) {
      if (hasChanged()) announce();
      await receive(record);
    }
    throw new Error('the stream of records ended');
  };
  const rebalanced = (): void => {
    // Records that wait in the stream belong to the former assignment.
    for (let record: unknown; (record = stream?.read());) receive(record as FetchedRecord).catch(ended);
    announce();
  };
  refuseStaleMetadata(consumer);
  consumer.on('consumer:heartbeat:error', ({ error }: { error: { response?: { errorCode?: number } } }) => {
    // The client would repeat that heartbeat for ever.
    if (isIncremental && error.response?.errorCode === UNKNOWN_MEMBER_ID) ended(error);
  });
  consumer.on('error', ended).on('consumer:group:join', rebalanced);
  for (const event of ['start', 'end'])
    consumer.on(`consumer:heartbeat:${event}`, () => {
      if (hasChanged()) rebalanced();
    });
  // The client goes on at its old offsets in a topic that was made again, and in the classic protocol never takes up an added partition.
  let layout: string | undefined;
  const checkLayout = async (): Promise<void> => {
    const found = (await consumer.metadata({ topics })).topics;
    const now = topics.map((topic) => [found.get(topic)?.id, found.get(topic)?.partitionsCount]).join();
    if ((layout ??= now) !== now) ended(new Error('a topic has got more partitions, or was made again'));
  };
  return {
    async committed(partitions) {
      await checkLayout();
      const asked = topics.map((topic) => ({
        topic,
        partitions: partitions.filter((one) => one.topic === topic).map(({ partition }) => partition),
      }));
      const found = await consumer.listCommittedOffsets({ topics: asked });
      return partitions.map(({ topic, partition }) => ({
        topic,
        partition,
        offset: found.get(topic)?.[partition] ?? -1n,
      }));
    },
    async join() {
      stream = await consumer.consume({
        topics,
        mode: 'committed',
        fallbackMode: 'earliest',
        autocommit: false,
      });
      receiveAll(stream).catch(ended);
      // The next check makes up for a failure.
      checkLayout().catch(() => undefined);
    },
    commit: (offsets) => consumer.commit({ offsets: offsets.map((one) => ({ ...one, leaderEpoch: -1 })) }),
    leave: () => consumer.close(true),
  };
}
