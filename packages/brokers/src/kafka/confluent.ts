// Confluent's client has the calls of KafkaJS, and takes its settings in other places.
//
// It resolves a commit before the server has answered, so the adapter reads the offsets back before the lease
// is renewed. That cannot show a refused commit of an unchanged offset; the next heartbeat does. Commits are
// queued from the main thread, because handlers can fill the thread pool. A missing commit is repeated once,
// unless partitions were given up meanwhile, since it could set the next owner's offset back.
import type { EventEmitter } from 'node:events';
import { promisify } from 'node:util';
import { choiceOption, optionNames } from '@quorate/runtime';
import {
  ALL_REPLICAS,
  type KafkaClient,
  type KafkaJoin,
  type KafkaMember,
  type KafkaOffset,
  type KafkaPartition,
  type KafkaPosition,
  MAX_BYTES,
  METADATA_AGE_MS,
  partitionName,
} from './client.js';
import { intercept, isUnknownTopic } from './failures.js';
import {
  type Admin,
  type Consumer,
  groupSettings,
  type KafkaFactory,
  memberOf,
  onDemand,
  type Producer,
  readPositions,
  sessionSettings,
} from './kafkajs.js';

/** Options of {@link confluentClient}. */
export interface ConfluentOptions {
  /**
   * `consumer` is the group protocol of Kafka 4, in which the server decides the length of a session.
   * @defaultValue 'classic'
   */
  readonly groupProtocol?: 'classic' | 'consumer';
}

interface NativeClient extends EventEmitter {
  getMetadata(
    options: object,
    done: (error: unknown, found: { topics: { name: string; partitions: unknown[] }[] }) => void,
  ): void;
  clusterId?: (timeoutMs: number, done: (error: unknown, id: string) => void) => void;
  getWatermarkOffsets(topic: string, partition: number): { lowOffset: number };
  consume: (count: number, done: (error: unknown, records?: Place[]) => void) => void;
  assignmentLost: () => boolean;
  commit(offsets: readonly Place[]): void;
  position(): (KafkaPartition & { offset?: number })[];
}

interface HasNative {
  _getInternalClient?(): NativeClient;
}

type Place = KafkaPartition & { readonly offset: number };

interface ConfluentAdmin extends Admin {
  fetchTopicMetadata(request: object): Promise<{ name: string; topicId: { base64: string } }[]>;
}

interface ConfluentConsumer extends Consumer, HasNative {
  dependentAdmin(): ConfluentAdmin;
  committed(
    partitions: readonly KafkaPartition[],
    timeoutMs: number,
  ): Promise<(KafkaPartition & { offset: string | null })[]>;
}

/** The code with which librdkafka announces an assignment. */
const ASSIGN_PARTITIONS = -175;
/** The offset by which librdkafka means the oldest record of a partition. */
const OLDEST = -2;
/** The codes of a client that refuses all further calls, and of the records that it drops then. */
const FATAL: readonly unknown[] = [-150, -151, -152];
/** The severity of syslog. */
const WARNING = 4;
/** The client tells why it cannot connect only after its last attempt. Our callers repeat by themselves. */
const CONNECT_ONCE = { retry: { retries: 0 } };
/** The delay between a member's attempts to connect. By default it may grow to 30 seconds, and a short outage would cost the lease. */
const RECONNECT_MS = 1_000;
/** The request for the topics' ids queues behind an empty fetch, and a close waits for up to two such requests. */
const SHORT_FETCH_WAIT_MS = 200;
/** The id of all topics on a server before Kafka 2.8. */
const NO_ID = 'A'.repeat(22);

const atLeastZero = (offset = 0n): bigint => (offset > 0n ? offset : 0n);
const isFatal = (error: unknown): boolean => FATAL.includes((error as { code?: unknown }).code);

/**
 * Confluent's client as the client of `kafkaBroker`: `confluentClient(new KafkaJS.Kafka({ kafkaJS: { brokers
 * } }))`.
 *
 * Members ignore `reconnect.backoff.ms` and `reconnect.backoff.max.ms`, and reconnect about once a second to
 * keep their sessions. Producers keep your settings. A `logLevel` that hides warnings also hides the
 * replacement of a half-open connection.
 *
 * Confluent's client can report a gap as lost if retention deletes past it while the member holds the next
 * record.
 */
export function confluentClient(kafka: KafkaFactory, options: ConfluentOptions = {}): KafkaClient {
  const { groupProtocol = 'classic' } = optionNames('options', options, { groupProtocol: true });
  const isClassic = choiceOption('groupProtocol', groupProtocol, ['classic', 'consumer']) === 'classic';
  // librdkafka splits a call into batches as it likes. Only an idempotent producer that gives none of them up keeps their order.
  const settings = {
    partitioner: 'murmur2',
    // By default a missing topic is told after 30 seconds, which is past our deadline.
    'topic.metadata.propagation.max.ms': 10_000,
    'topic.metadata.refresh.interval.ms': METADATA_AGE_MS,
    'message.max.bytes': 2 * MAX_BYTES,
    retries: 2 ** 31 - 1,
    kafkaJS: { ...CONNECT_ONCE, acks: ALL_REPLICAS, idempotent: true },
  };
  const { get, drop, close } = onDemand(() => kafka.producer(settings as never) as Producer & HasNative);
  return {
    hidesRefusedLogins: true,
    reconnect: drop,
    close,
    // The client rewrites the headers of the records that it gets, so they could not be sent again.
    send: async (topic, records) =>
      (await get()).send({ topic, messages: records.map((one) => ({ ...one })) }).catch((cause: unknown) => {
        if (!isFatal(cause)) throw cause;
        drop();
        const message =
          "the producer gave up, as one does that is not authorized to write any topic; see the client's log";
        throw new Error(message, { cause });
      }),
    partitions: async (topic) => partitionsOf(await get(), topic, 10_000),
    positions: (group, topic) => positionsOf(kafka, group, topic),
    member: (request) => confluentMember(kafka, request, isClassic),
  };
}

function confluentMember(kafka: KafkaFactory, request: KafkaJoin, isClassic: boolean): KafkaMember {
  const { topics, sessionTimeoutMs, failed, ended } = request;
  const held = new Map<string, KafkaPartition>();
  /** By partition, the offset after the last record that was fetched, and whether that one is still owed: a pause drops it. */
  const cached = new Map<string, { readonly next: number; isOwed: boolean }>();
  let [hasJoined, isLeaving] = [false, false];
  /** How often this member has given partitions up. */
  let handovers = 0;
  const announce = (): void => {
    hasJoined = true;
    request.assigned([...held.values()]);
  };
  const consumer = kafka.consumer({
    kafkaJS: {
      ...CONNECT_ONCE,
      ...groupSettings(request),
      maxWaitTimeInMs: SHORT_FETCH_WAIT_MS,
      ...(isClassic && sessionSettings(request)),
      fromBeginning: true,
      autoCommit: false,
    },
    ...(isClassic ? { 'partition.assignment.strategy': 'roundrobin' } : { 'group.protocol': 'consumer' }),
    'reconnect.backoff.ms': RECONNECT_MS,
    'reconnect.backoff.max.ms': RECONNECT_MS,
    async rebalance_cb(
      { code }: { code: number },
      partitions: KafkaPartition[],
      calls: { assignmentLost(): boolean },
    ) {
      const isGain = code === ASSIGN_PARTITIONS;
      for (const one of partitions) for (const map of [held, cached]) map.delete(partitionName(one));
      if (isGain) for (const one of partitions) held.set(partitionName(one), one);
      else if (calls.assignmentLost()) ended(new Error('the group has taken the partitions away'));
      else await request.revoke?.(partitions);
      if (!isGain) handovers++;
      // The classic protocol revokes all partitions first, also those that come back.
      if (isGain || !isClassic) announce();
      return isGain ? startsOf(partitions).catch(ended) : undefined;
    },
  } as never) as ConfluentConsumer;
  // From the answer to the last fetch. The client does not tell that it has left a position which was out of range.
  const oldestOf = ({ topic, partition }: KafkaPartition): bigint =>
    BigInt(consumer._getInternalClient?.().getWatermarkOffsets(topic, partition).lowOffset ?? 0);
  const receive: KafkaJoin['receive'] = (record, pause) => {
    const last = cached.get(partitionName(record));
    if (last?.next === Number(record.offset) + 1) last.isOwed = false;
    request.moved?.(record, oldestOf(record));
    return request.receive(record, pause);
  };
  /** The client's position passes the markers of transactions. With an empty queue, it is at least the oldest offset. */
  const fetched = (records: readonly Place[]): void => {
    for (const one of records) cached.set(partitionName(one), { next: one.offset + 1, isOwed: true });
    for (const { offset = -1, ...place } of consumer._getInternalClient?.().position() ?? []) {
      const [last, oldest] = [cached.get(partitionName(place)), oldestOf(place)];
      const next = BigInt(last?.isOwed ? last.next : Math.max(offset, last?.next ?? -1));
      const isDeleted = records.length === 0 && oldest >= next;
      if (next >= 0n && (isDeleted || !last?.isOwed))
        request.moved?.({ ...place, offset: isDeleted ? oldest : next }, oldest);
    }
  };
  const calls = new Set<Promise<unknown>>();
  const track = <T>(call: Promise<T>): Promise<T> => {
    calls.add(call);
    return call.finally(() => calls.delete(call));
  };
  const admin = consumer.dependentAdmin();
  const member = memberOf(consumer, { receive }, async () => {
    // This copies the consumer's lock in its present state, so it has to come before all other calls.
    await admin.connect();
    const native = consumer._getInternalClient?.();
    native?.on('event.error', (error: unknown) => (isFatal(error) ? ended : failed)?.(error));
    native?.on(
      'event.log',
      ({ fac, severity, message }: { fac: string; severity: number; message: string }) => {
        // Only its log says that the client has given up a silent connection.
        if (fac === 'REQTMOUT' && severity <= WARNING) failed?.(new Error(message));
      },
    );
    // A rebalance can be announced after the native consumer was freed, and this call would then end the process.
    intercept(request, native, 'assignmentLost', (isLost) => () => !isLeaving && isLost());
    // The client only logs the errors of fetches and joins, and goes on.
    intercept(request, native, 'consume', (consume) => (count, done) => {
      consume(count, (error, records) => {
        if (error) (isFatal(error) || !(hasJoined || isUnknownTopic(error)) ? ended : failed)?.(error);
        try {
          if (records !== undefined) fetched(records);
        } catch (cause) {
          ended(cause);
        }
        done(error, records);
      });
    });
    // If none of its topics exists, the client waits for ever without a word, and does not let the server create them.
    let width = 0;
    for (const topic of topics) width += await track(partitionsOf(consumer, topic, sessionTimeoutMs));
    if (width === 0) throw new Error('unknown topic, or one that this client is not authorized to read');
    await consumer.subscribe({ topics });
  });
  const committed: NonNullable<KafkaMember['committed']> = async (partitions) => {
    const answer = await track(
      consumer.committed(
        partitions.map(({ topic, partition }) => ({ topic, partition })),
        sessionTimeoutMs / 2,
      ),
    );
    // The client turns the error of a partition into an entry without a topic.
    if (answer.some(({ topic }) => !topic))
      throw new Error('a topic is gone, or this client may not read it any more');
    return answer.map((one) => ({ ...one, offset: BigInt(one.offset ?? -1) }));
  };
  /** If its own reading of these offsets is refused, the client never fetches the partitions (confluentinc/librdkafka#5586). */
  const startsOf = async (partitions: readonly KafkaPartition[]): Promise<Place[] | undefined> => {
    const read = async () => (isLeaving || partitions.length === 0 ? undefined : committed(partitions));
    // In the new protocol, the server refuses a request that crosses a rebalance.
    const stored = await read().catch(read);
    return stored?.map((one) => ({ ...one, offset: one.offset < 0n ? OLDEST : Number(one.offset) }));
  };
  /** The client only queues a commit. This returns an offset that the server lacks afterwards. */
  const tryCommit = async (offsets: readonly KafkaOffset[]): Promise<KafkaOffset | undefined> => {
    const native = consumer._getInternalClient?.();
    // The public call first waits for the thread pool, which handlers can fill, and that wait would count against the lease.
    if (native === undefined) await member.commit(offsets);
    else native.commit(offsets.map((one) => ({ ...one, offset: Number(one.offset) })));
    const stored = new Map((await committed(offsets)).map((one) => [partitionName(one), one.offset]));
    // The client reads a stored 0 as no offset.
    return offsets.find((one) => atLeastZero(stored.get(partitionName(one))) !== one.offset);
  };
  const commit: KafkaMember['commit'] = async (offsets) => {
    const handoversBefore = handovers;
    if ((await tryCommit(offsets)) === undefined) return;
    // The server would let a second commit set the offset of the next owner back.
    if (handovers > handoversBefore)
      throw new Error('partitions changed hands before their offsets were confirmed; raise sessionTimeoutMs');
    // In the new protocol, the server refuses a commit that crosses a rebalance, and the client does not repeat it.
    const missing = await tryCommit(offsets);
    if (missing !== undefined)
      throw new Error(`the server has not stored offset ${missing.offset} of ${partitionName(missing)}`);
  };
  const topicIds: NonNullable<KafkaMember['topicIds']> = async (wanted) => {
    const [native, timeout] = [consumer._getInternalClient?.(), sessionTimeoutMs / 2];
    if (native?.clusterId === undefined) return [];
    const found = await admin.fetchTopicMetadata({ topics: wanted, timeout });
    // From the answer that has just come.
    const cluster = await promisify(native.clusterId.bind(native))(timeout);
    const ids = found.map(({ name, topicId }) => ({ cluster, topic: name, id: topicId.base64 }));
    return ids.filter(({ id }) => id !== NO_ID);
  };
  return {
    committed,
    topicIds: (wanted) => track(topicIds(wanted)),
    async join() {
      await member.join();
      if (isClassic) return;
      // In the new protocol a member that gets no partition hears nothing. A refusal comes before this answer.
      await committed(topics.map((topic) => ({ topic, partition: 0 }))).catch(failed);
      if (!hasJoined) announce();
    },
    commit: (offsets) =>
      track(commit(offsets)).catch((error: unknown) => {
        if (isFatal(error)) ended(error);
        throw error;
      }),
    // The native code reads and commits without a lock on the consumer, which leaving frees.
    leave() {
      isLeaving = true;
      return Promise.allSettled(calls).then(member.leave);
    },
  };
}

/**
 * Asks through a consumer that never joins. When the coordinator has moved, librdkafka tells the client's group, and an admin
 * without one ends the process with a segmentation fault.
 */
async function positionsOf(kafka: KafkaFactory, groupId: string, topic: string): Promise<KafkaPosition[]> {
  const settings = { kafkaJS: { ...CONNECT_ONCE, groupId, autoCommit: false } };
  const consumer = kafka.consumer(settings as never) as ConfluentConsumer;
  try {
    await consumer.connect();
    return await readPositions(consumer.dependentAdmin(), groupId, topic);
  } finally {
    await consumer.disconnect();
  }
}

/** This request lets the server create the topic. */
async function partitionsOf(client: HasNative, topic: string, timeout: number): Promise<number> {
  const native = client._getInternalClient?.();
  if (native === undefined) return 1;
  const found = await promisify(native.getMetadata.bind(native))({ topic, allTopics: false, timeout });
  return found.topics.find(({ name }) => name === topic)?.partitions.length ?? 0;
}
