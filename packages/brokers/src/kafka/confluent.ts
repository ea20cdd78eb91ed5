// Confluent's client has the calls of KafkaJS, and takes its settings in other places.
import type { EventEmitter } from 'node:events';
import { promisify } from 'node:util';
import { choiceOption, optionNames } from '@quorate/runtime';
import {
  ALL_REPLICAS,
  type KafkaClient,
  type KafkaJoin,
  type KafkaPartition,
  type KafkaPosition,
  type KafkaRecord,
  partitionName,
} from './client.js';
import {
  type Admin,
  type Consumer,
  groupSettings,
  type KafkaFactory,
  memberOf,
  type Producer,
  readPositions,
  sender,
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

interface LogLine {
  readonly fac: string;
  readonly severity: number;
  readonly message: string;
}

interface NativeClient extends EventEmitter {
  getMetadata(
    options: object,
    done: (error: unknown, found: { topics: { name: string; partitions: unknown[] }[] }) => void,
  ): void;
}

interface ConfluentConsumer extends Consumer {
  _getInternalClient?(): NativeClient;
  dependentAdmin(): Admin;
  committed(
    partitions: readonly KafkaPartition[],
    timeoutMs: number,
  ): Promise<(KafkaPartition & { offset: string | null })[]>;
}

/** The code with which librdkafka announces an assignment. */
const ASSIGN_PARTITIONS = -175;
/** The codes of a client that refuses all further calls, and of the records that it drops then. */
const FATAL: readonly unknown[] = [-150, -151, -152];
/** The severity of syslog. */
const WARNING = 4;
/** The client tells why it cannot connect only after its last attempt. Our callers repeat by themselves. */
const CONNECT_ONCE = { retry: { retries: 0 } };

const isFatal = (error: unknown): boolean => FATAL.includes((error as { code?: unknown }).code);
/** The client rewrites the headers of the records that it gets, so they could not be sent again. */
const copiesOf = (records: readonly KafkaRecord[]): KafkaRecord[] => records.map((record) => ({ ...record }));

/** Confluent's client as the client of `kafkaBroker`: `confluentClient(new KafkaJS.Kafka({ kafkaJS: { brokers } }))`. */
export function confluentClient(kafka: KafkaFactory, options: ConfluentOptions = {}): KafkaClient {
  const { groupProtocol = 'classic' } = optionNames('options', options, { groupProtocol: true });
  const isClassic = choiceOption('groupProtocol', groupProtocol, ['classic', 'consumer']) === 'classic';
  // librdkafka splits a call into batches as it likes. Only an idempotent producer that gives none of them up keeps their order.
  const settings = {
    partitioner: 'murmur2',
    // By default a missing topic is told after 30 seconds, which is past our deadline.
    'topic.metadata.propagation.max.ms': 10_000,
    retries: 2 ** 31 - 1,
    kafkaJS: { ...CONNECT_ONCE, acks: ALL_REPLICAS, idempotent: true },
  };
  const plain = sender(() => kafka.producer(settings as never) as Producer);
  return {
    ...plain,
    hidesRefusedLogins: true,
    send: (topic, records) =>
      plain.send(topic, copiesOf(records)).catch((cause: unknown) => {
        if (!isFatal(cause)) throw cause;
        plain.reconnect?.();
        throw new Error(
          "the producer gave up, as one does that is not authorized to write any topic; see the client's log",
          { cause },
        );
      }),
    positions: (group, topic) => positionsOf(kafka, group, topic),
    member(request) {
      const held = new Map<string, KafkaPartition>();
      const consumer = kafka.consumer({
        kafkaJS: {
          ...CONNECT_ONCE,
          ...groupSettings(request),
          ...(isClassic && sessionSettings(request)),
          fromBeginning: true,
          autoCommit: false,
        },
        ...(isClassic ? { 'partition.assignment.strategy': 'roundrobin' } : { 'group.protocol': 'consumer' }),
        rebalance_cb({ code }: { code: number }, partitions: KafkaPartition[]) {
          for (const one of partitions)
            if (code === ASSIGN_PARTITIONS) held.set(partitionName(one), one);
            else held.delete(partitionName(one));
          // The classic protocol revokes all partitions first, also those that come back.
          if (code === ASSIGN_PARTITIONS || !isClassic) request.assigned([...held.values()]);
        },
      } as never) as ConfluentConsumer;
      let reading: Promise<unknown> | undefined;
      let committing: Promise<unknown> | undefined;
      const member = memberOf(consumer, request, async () => {
        consumer._getInternalClient?.().on('event.log', ({ fac, severity, message }: LogLine) => {
          // Only its log says that the client has given up a silent connection.
          if (fac === 'REQTMOUT' && severity <= WARNING) request.failed?.(new Error(message));
        });
        await (reading = findTopics(consumer, request));
        await consumer.subscribe({ topics: request.topics });
      });
      return {
        ...member,
        async join() {
          await member.join();
          // In the new protocol a member that gets no partition hears nothing.
          if (!isClassic) request.assigned([...held.values()]);
        },
        commit: (offsets) =>
          (committing = member.commit(offsets).catch((error: unknown) => {
            if (isFatal(error)) request.ended(error);
            throw error;
          })),
        async committed(partitions) {
          const answer = consumer.committed(partitions, request.sessionTimeoutMs / 2);
          reading = answer;
          // The client turns the error of a partition into an entry without a topic.
          if ((await answer).some(({ topic }) => !topic))
            throw new Error('a topic is gone, or this client may not read it any more');
          return (await answer).map((one) => ({ ...one, offset: BigInt(one.offset ?? -1) }));
        },
        // The native code reads and commits without a lock on the consumer, which leaving frees.
        leave: () => Promise.allSettled([reading, committing]).then(member.leave),
      };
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

/**
 * If none of its topics exists, the client waits for ever without a word, and does not let the server create them. This request
 * does.
 */
async function findTopics(
  consumer: ConfluentConsumer,
  { topics, sessionTimeoutMs }: KafkaJoin,
): Promise<void> {
  const native = consumer._getInternalClient?.();
  if (native === undefined) return;
  const ask = promisify(native.getMetadata.bind(native));
  let hasOne = false;
  for (const topic of topics) {
    const found = await ask({ topic, allTopics: false, timeout: sessionTimeoutMs });
    hasOne ||= found.topics.some(({ name, partitions }) => name === topic && partitions.length > 0);
  }
  if (!hasOne) throw new Error('unknown topic, or one that this client is not authorized to read');
}
