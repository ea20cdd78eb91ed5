// The client `@platformatic/kafka`. Each of its defaults that could lose a message is set here.
import type { EventEmitter } from 'node:events';
import type { Readable } from 'node:stream';
import { InvalidOptionError } from '@quorate/runtime';
import { platformaticAssigner } from './assigner.js';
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
  partitionName,
} from './client.js';
import { intercept } from './failures.js';
import { keyHash } from '../driver/key-hash.js';

/** The two classes of `@platformatic/kafka` (2) that the broker needs. */
export interface PlatformaticClasses {
  readonly Producer: new (options: never) => object;
  readonly Consumer: new (options: never) => object;
}

/** The options that all clients of `@platformatic/kafka` share, such as `tls` and `sasl`. */
export interface PlatformaticOptions extends Readonly<Record<string, unknown>> {
  /** The name under which the server logs this client's requests. */
  readonly clientId: string;
  /** The servers to ask first, such as `['kafka:9092']`. */
  readonly bootstrapBrokers: readonly unknown[];
}

interface Producer {
  send(options: object): Promise<unknown>;
  metadata(options: object): Promise<Metadata>;
  close(): Promise<void>;
}

interface Metadata {
  readonly topics: Map<string, { id: string; partitionsCount: number }>;
}

type Done<T> = (error: Error | null | undefined, result?: T) => void;
type Stream = Readable & { readonly offsetsToFetch?: Map<string, bigint> };
type Api = (...args: unknown[]) => void;

/** The parts of Kafka's answers that tell of revocations, of positions that are out of range, and of the cluster. */
interface Answer {
  assignment?: { topicPartitions: { topicId: string; partitions: number[] }[] } | null;
  readonly responses?: { topicId: string; partitions: { partitionIndex: number; errorCode: number }[] }[];
  readonly errorCode?: number;
  readonly clusterId?: string | null;
}

interface Consumer extends EventEmitter {
  readonly assignments: readonly { topic: string; partitions: number[] }[] | null;
  readonly closed: boolean;
  memberId: string | null;
  consume(options: object, done: Done<Stream>): void;
  fetch: (options: object, done: (error: { response?: Answer } | null, answer: unknown) => void) => void;
  commit(options: object): Promise<void>;
  listOffsets(options: object): Promise<Map<string, bigint[]>>;
  listCommittedOffsets(options: object): Promise<Map<string, bigint[]>>;
  metadata: (options: object, done?: Done<Metadata>) => Promise<Metadata>;
  close(force: boolean): Promise<void>;
}

/** The client's options that the broker replaces. The client checks the others. */
const OWN_SETTINGS = [
  'acks',
  'groupId',
  'heartbeatInterval',
  'maxWaitTime',
  'partitioner',
  'rebalanceTimeout',
  'serializers',
  'sessionTimeout',
];

/**
 * `@platformatic/kafka` as the client of `kafkaBroker`:
 * `platformaticClient({ Producer, Consumer }, { clientId, bootstrapBrokers })`.
 *
 * The options are the client's own, and need `clientId` and `bootstrapBrokers`. Those that the broker sets,
 * such as `groupId` and `sessionTimeout`, are refused.
 */
export function platformaticClient(classes: PlatformaticClasses, options: PlatformaticOptions): KafkaClient {
  for (const name of OWN_SETTINGS)
    if (options[name] !== undefined)
      throw new InvalidOptionError(
        `options.${name}`,
        options[name],
        'left out, because the broker sets it; kafkaBroker has sessionTimeoutMs and codecs',
      );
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
    partitions: async (topic) =>
      (await producer.metadata({ topics: [topic], retries: 0 })).topics.get(topic)?.partitionsCount ?? 0,
    member(request) {
      const isIncremental = options['groupProtocol'] === 'consumer';
      const consumer = new classes.Consumer({
        ...(options['protocols'] === undefined && { partitionAssigner: platformaticAssigner }),
        ...options,
        groupId: request.group,
        sessionTimeout: request.sessionTimeoutMs,
        rebalanceTimeout: handoverMs(request.sessionTimeoutMs) + request.sessionTimeoutMs,
        heartbeatInterval: request.heartbeatMs,
        maxWaitTime: FETCH_WAIT_MS,
        ...(!isIncremental && { protocolsMetadata: beforeJoin(request, options['protocolsMetadata']) }),
      } as never) as Consumer;
      return memberOf(consumer, request, isIncremental);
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

/** The server's codes for a position that it does not have, and for a member whose session has ended. */
const [OUT_OF_RANGE, UNKNOWN_MEMBER_ID] = [1, 25];

/** The client waits for the option `protocolsMetadata` before each join of the classic protocol. */
function beforeJoin({ revoke }: KafkaJoin, own: unknown) {
  return (
    ...args: [protocols: { metadata?: string }[], topics: unknown, metadata: unknown, done: Done<unknown>]
  ): void => {
    const [[protocol], , , done] = args;
    Promise.resolve(revoke?.())
      .then((): unknown =>
        typeof own === 'function'
          ? Reflect.apply(own, undefined, args)
          : Buffer.from(protocol?.metadata ?? ''),
      )
      .then((data) => data !== undefined && done(null, data), done);
  };
}

/** In the new protocol the client gives partitions up at once, so it gets an assignment only after the handover. */
function delayRevocations(
  consumer: Consumer,
  request: KafkaJoin,
  leaving: (answer: Answer) => KafkaPartition[],
): void {
  let handover = { names: '', isDone: true };
  const inspect = (answer: Answer): void => {
    const partitions = leaving(answer);
    const names = partitions.map(partitionName).join();
    if (names !== handover.names) {
      const own = (handover = { names, isDone: names === '' || request.revoke === undefined });
      if (!own.isDone) void request.revoke?.(partitions).then(() => (own.isDone = true));
    }
    // The server repeats it with each heartbeat.
    if (!handover.isDone) answer.assignment = null;
  };
  watchAnswers(consumer, request, 'ConsumerGroupHeartbeat', (answer) => {
    if (answer.assignment) inspect(answer);
  });
}

/** Lets `inspect` see and change the answers to one kind of request before the client does. */
function watchAnswers(
  consumer: Consumer,
  request: KafkaJoin,
  kind: string,
  inspect: (answer: Answer) => void,
): void {
  const watched =
    (api: Api): Api =>
    (...args) => {
      const done = args.pop() as Done<Answer>;
      api(...args, (error: Error | null, answer?: Answer | null) => {
        if (answer) inspect(answer);
        done(error, answer ?? undefined);
      });
    };
  let key = Symbol('plt.kafka.base.getApi');
  for (let at: object | null = consumer; at !== null; at = Reflect.getPrototypeOf(at))
    key = Object.getOwnPropertySymbols(at).find((one) => one.description === key.description) ?? key;
  const target = consumer as unknown as Record<symbol, (name: string, done: Done<Api>) => void>;
  intercept(request, target, key, (getApi) => (name, done) => {
    getApi(name, (error, api) => done(error, api && name === kind ? Object.assign(watched(api), api) : api));
  });
}

function memberOf(consumer: Consumer, request: KafkaJoin, isIncremental: boolean): KafkaMember {
  const { topics, assigned, receive, failed } = request;
  let stream: Stream | undefined;
  let known = consumer.assignments;
  let held = new Map<string, KafkaPartition>();
  const ids = new Map<string, string>();
  const outOfRange = new Set<string>();
  /** The stream's buffer outlives a rebalance. A partition's records before its mark belong to a former assignment. */
  const marks = new Map<string, object>();
  const end = (error: unknown): void =>
    void Promise.resolve(request.revoke?.()).then(() => request.ended(error));
  const announce = (): void => {
    const before = isIncremental ? held : undefined;
    known = consumer.assignments;
    const places = (known ?? []).flatMap(({ topic, partitions }) =>
      partitions.map((partition) => ({ topic, partition })),
    );
    held = new Map(places.map((one) => [partitionName(one), one]));
    for (const [name, mark] of held) {
      if (before?.has(name) || !stream?.readableLength) continue;
      marks.set(name, mark);
      stream.push(mark);
    }
    assigned(places);
  };
  // With the group protocol of Kafka 4 (KIP-848) partitions come and go with heartbeats, and the client has no event for that.
  const follow = (): void => {
    if (isIncremental && consumer.assignments !== known) announce();
  };
  const receiveAll = async (items: AsyncIterable<FetchedRecord & { isReset?: boolean }>): Promise<void> => {
    for await (const item of items) {
      follow();
      const name = partitionName(item);
      if (marks.get(name) === item) marks.delete(name);
      else if (marks.has(name)) continue;
      else if (item.isReset !== undefined) request.moved?.(item, item.isReset ? item.offset : undefined);
      else await receive(item);
    }
    throw new Error('the stream of records ended');
  };
  // The client ends the process with an uncaught error when it is assigned a partition that its cached metadata lacks. Its stream
  // asks for the metadata before each fetch, so an error there ends only the member.
  const isStale = (found: Metadata['topics']): boolean => {
    for (const [topic, { id }] of found) ids.set(topic, id);
    return (consumer.assignments ?? []).some(
      (one) => Math.max(...one.partitions) >= (found.get(one.topic)?.partitionsCount ?? Infinity),
    );
  };
  intercept(
    request,
    consumer,
    'metadata',
    (read) => (options, done) =>
      read(
        options,
        done &&
          ((error, found) =>
            done(
              found && isStale(found.topics) ? new Error('a topic has got more partitions') : error,
              found,
            )),
      ),
  );
  // The position goes through the stream, behind the records that came before it.
  const told = new Map<string, bigint>();
  intercept(request, consumer, 'fetch', (fetch) => (options, done) => {
    follow();
    for (const [name, place] of held) {
      const offset = stream?.offsetsToFetch?.get(name);
      if (offset === undefined || offset === told.get(name)) continue;
      told.set(name, offset);
      stream?.push({
        ...place,
        offset,
        isReset: outOfRange.delete(`${ids.get(place.topic)}:${place.partition}`),
      });
    }
    fetch(options, (error, answer) => {
      for (const { topicId, partitions } of error?.response?.responses ?? [])
        for (const one of partitions)
          if (one.errorCode === OUT_OF_RANGE) outOfRange.add(`${topicId}:${one.partitionIndex}`);
      done(error, answer);
    });
  });
  if (isIncremental)
    delayRevocations(consumer, request, ({ assignment }) =>
      [...held.values()].filter(
        ({ topic, partition }) =>
          ids.has(topic) &&
          !assignment?.topicPartitions.some(
            (one) => one.topicId === ids.get(topic) && one.partitions.includes(partition),
          ),
      ),
    );
  consumer.on('consumer:heartbeat:error', ({ error }: { error: { response?: Answer } }) => {
    // The client would repeat that heartbeat for ever.
    (isIncremental && error.response?.errorCode === UNKNOWN_MEMBER_ID ? request.ended : failed)?.(error);
  });
  // Where the group has committed nothing, the client would go on at the position of a former assignment.
  const forget = (keeps: (name: string) => boolean): void => {
    for (const map of [stream?.offsetsToFetch, told])
      for (const name of map?.keys() ?? []) if (!keeps(name)) map?.delete(name);
  };
  consumer.on('error', request.ended).on('consumer:group:join', () => {
    forget(() => false);
    announce();
  });
  for (const event of ['start', 'end'])
    consumer.on(`consumer:heartbeat:${event}`, () => {
      follow();
      if (isIncremental) forget((name) => held.has(name));
    });
  consumer.on('consumer:heartbeat:end', () => {
    // In the new protocol, a closed client without an id tries to join until its stack overflows.
    if (consumer.closed) consumer.memberId ??= '';
  });
  // The client goes on at its old offsets in a topic that was made again, or drops it. In the classic protocol it never takes up an added partition.
  let layout: string | undefined;
  const checkLayout = async (): Promise<void> => {
    const found = (await consumer.metadata({ topics })).topics;
    const now = topics.map((topic) => [found.get(topic)?.id, found.get(topic)?.partitionsCount]).join();
    if ((layout ??= now) !== now) end(new Error('a topic has got more partitions, or was made again'));
  };
  // The client keeps the id of the first cluster that it has met.
  let cluster = '';
  watchAnswers(consumer, request, 'Metadata', ({ clusterId }) => (cluster = clusterId ?? ''));
  return {
    async committed(partitions) {
      await checkLayout();
      const asked = topics.map((topic) => ({
        topic,
        partitions: partitions.filter((one) => one.topic === topic).map(({ partition }) => partition),
      }));
      const found = await consumer.listCommittedOffsets({ topics: asked });
      return partitions.map((one) => ({ ...one, offset: found.get(one.topic)?.[one.partition] ?? -1n }));
    },
    async topicIds(wanted) {
      const options = { topics: [...wanted], forceUpdate: true, autocreateTopics: false, retries: 0 };
      const found = [...(await consumer.metadata(options)).topics];
      // For a server without ids the client has the name, or zeros.
      return found.flatMap(([topic, { id }]) =>
        id === topic || /^[0-]+$/.test(id) ? [] : { cluster, topic, id },
      );
    },
    join: () =>
      new Promise((resolve, reject) => {
        const options = { topics, mode: 'committed', fallbackMode: 'earliest', autocommit: false };
        // A promise would hand the stream over too late: that of a closed client fails in the next tick.
        consumer.consume(options, (error, opened) => {
          if (opened === undefined) {
            reject(error ?? new Error('the client has opened no stream'));
            return;
          }
          stream = opened;
          receiveAll(opened).catch(end);
          // The next check makes up for a failure.
          checkLayout().catch(() => undefined);
          resolve();
        });
      }),
    commit: (offsets) => consumer.commit({ offsets: offsets.map((one) => ({ ...one, leaderEpoch: -1 })) }),
    leave() {
      // After the end of its session the client leaves the stream open, whose next fetch would end the process.
      stream?.destroy();
      return consumer.close(true);
    },
  };
}
