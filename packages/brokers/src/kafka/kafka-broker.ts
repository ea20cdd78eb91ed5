/**
 * Kafka as a broker, over KafkaJS, Confluent's client or `@platformatic/kafka`.
 *
 * @packageDocumentation
 */
import { isUint8Array } from 'node:util/types';
import {
  type Broker,
  type BrokerDriver,
  BrokerError,
  type BrokerOptions,
  type BrokerRecord,
  createBroker,
} from '@quorate/brokers';
import { InvalidMessageError, type PublishOutcome, type Topics } from '@quorate/outbox';
import {
  integerOption,
  InvalidOptionError,
  numberOption,
  onAbort,
  optionNames,
  systemRuntime,
} from '@quorate/runtime';
import { settleWithin, withDeadline } from '@quorate/runtime/internal';
import type { KafkaClient, KafkaPosition, KafkaRecord } from './client.js';
import { codecsOption, type KafkaCodec } from './codecs.js';
import { KafkaConsumer } from './consumer.js';
import { clientFailure, isTooLarge, isUnknownTopic } from './failures.js';
import { bytesOf, toKafka } from './records.js';
import { inNamespace } from '../driver/namespace.js';
import { timeoutOption } from '../driver/timeout.js';
import { unavailable } from '../driver/unavailable.js';

export type {
  FetchedRecord,
  KafkaClient,
  KafkaJoin,
  KafkaMember,
  KafkaOffset,
  KafkaPartition,
  KafkaPosition,
  KafkaRecord,
} from './client.js';
export type { KafkaCodec };
export { confluentClient, type ConfluentOptions } from './confluent.js';
export { type KafkaFactory, kafkajsClient } from './kafkajs.js';
export { type PlatformaticClasses, platformaticClient, type PlatformaticOptions } from './platformatic.js';

/** Options of {@link kafkaBroker}. */
export interface KafkaBrokerOptions extends BrokerOptions {
  /**
   * How long a member that is silent keeps its partitions, in milliseconds. By default a server refuses less than 6_000.
   * @defaultValue 10_000
   */
  readonly sessionTimeoutMs?: number;
  /** The formats of the topics whose values are not JSON, by topic. */
  readonly codecs?: Readonly<Record<string, KafkaCodec>>;
  /**
   * For `subscribe`, a record of another producer has the id `topic:partition:offset`, which repeats in a topic that was made again.
   * Records with this timestamp or a later one also have their timestamp in the id. Give a new group 0. If an inbox has such ids
   * already, give a time after the deployment, in milliseconds since the Unix epoch.
   * @defaultValue no record has
   */
  readonly timestampIdsFrom?: number;
}

/** Below the default limits of the server and of librdkafka. They hold for a whole batch, not for each record. */
const BATCH_BYTES = 990_000;
/** How long a close waits for calls under way. Clients may repeat a call for minutes while the server is away. */
const LAST_CALLS_MS = 10_000;

/**
 * Kafka as a broker: `kafkaBroker(confluentClient(kafka))`. Topics and groups are Kafka's own, under the same
 * names. Create the topics, that of the dead letters too, unless your server does it.
 *
 * A message counts as published once all in-sync replicas have it, and stays for the topic's retention; a new group begins
 * at the oldest. A key goes to the partition that Java's client would choose, so adding partitions moves keys and breaks
 * their order once. All members of a group work, each on its partitions. After a crash or a rebalance, a partition's
 * messages come again from its oldest unfinished one.
 *
 * @throws `InvalidOptionError` for a client without its adapter.
 */
export function kafkaBroker<T extends object = Topics>(
  client: KafkaClient,
  options: KafkaBrokerOptions = {},
): Broker<T> {
  optionNames('options', options, {
    sessionTimeoutMs: true,
    codecs: true,
    timestampIdsFrom: true,
    namespace: true,
    timeoutMs: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  const { sessionTimeoutMs = 10_000, runtime = systemRuntime } = options;
  integerOption('sessionTimeoutMs', sessionTimeoutMs, { min: 1_000, max: 300_000 });
  if (typeof (client as Partial<KafkaClient> | undefined)?.member !== 'function')
    throw new InvalidOptionError(
      'client',
      client,
      'the result of kafkajsClient, confluentClient or platformaticClient',
    );

  const format = {
    codecs: new Map(
      [...codecsOption(options.codecs)].map(([topic, codec]) => [
        inNamespace(options.namespace, topic),
        codec,
      ]),
    ),
    timestampIdsFrom:
      options.timestampIdsFrom === undefined
        ? Infinity
        : numberOption('timestampIdsFrom', options.timestampIdsFrom),
  };
  const limit = { timeoutMs: timeoutOption(options, 25_000), what: 'the request' };
  const sendInTime: KafkaClient['send'] = (topic, batch) =>
    withDeadline(runtime, limit, (overdue) => {
      onAbort(overdue, () => client.reconnect?.());
      return client.send(topic, batch);
    }).catch((cause: unknown) => {
      throw clientFailure(client, 'publishing to Kafka', cause);
    });

  const convert = (record: BrokerRecord): KafkaRecord | Promise<KafkaRecord> => {
    const codec = format.codecs.get(record.topic);
    if (codec?.encode === undefined) return toKafka(record);
    return withDeadline(runtime, { ...limit, what: 'encoding' }, () => encoded(record, codec));
  };

  const underWay = new Set<Promise<unknown>>();
  const declared = new Set<string>();
  const driver: BrokerDriver = {
    name: 'Kafka',
    capabilities: {
      order: 'group',
      maxBytes: BATCH_BYTES - 4_096,
      partitioned: 'always',
      mixedTopics: true,
      passesFailingKeys: 'buffered',
    },
    async publish(records, signal) {
      const outcomes = records.map((): PublishOutcome => 'skipped');
      const topics = [...new Set(records.map(({ topic }) => topic))];
      /** Halves a batch that is too large for its topic. Returns whether the next one may follow. */
      const publishBatch = async (
        topic: string,
        entries: readonly (readonly [index: number, record: KafkaRecord])[],
        refusedKeys: Set<string | undefined>,
      ): Promise<boolean> => {
        const batch = entries.filter(([index]) => !refusedKeys.has(records[index]?.key));
        const [first] = batch;
        if (first === undefined) return true;
        const outcome = await send(
          sendInTime,
          topic,
          batch.map(([, record]) => record),
        );
        if (typeof outcome !== 'object' || !isTooLarge(outcome.failed) || signal.aborted) {
          for (const [index] of batch) outcomes[index] = outcome;
          return outcome === 'published' && !signal.aborted;
        }
        if (batch.length > 1) {
          const rest = batch.splice(batch.length >> 1);
          return (await publishBatch(topic, batch, refusedKeys)) && publishBatch(topic, rest, refusedKeys);
        }
        // A client may join calls that overlap, and then the fault may be another's.
        outcomes[first[0]] = underWay.size > 1 ? outcome : tooLarge(topic, first[1]);
        refusedKeys.add(records[first[0]]?.key);
        return true;
      };
      const publishTopic = async (topic: string): Promise<void> => {
        const [converted, failedKeys] = [new Map<number, KafkaRecord>(), new Set<string>()];
        for (const [index, record] of records.entries()) {
          if (record.topic !== topic || failedKeys.has(record.key)) continue;
          try {
            converted.set(index, await convert(record));
          } catch (failed) {
            outcomes[index] =
              failed instanceof InvalidMessageError ? { failed, retryAfterMs: Infinity } : { failed };
            failedKeys.add(record.key);
            if (signal.aborted) return;
          }
        }
        // One call at a time: the clients do not keep the order of calls that overlap.
        const refusedKeys = new Set<string | undefined>();
        for (const batch of batchesOf(converted))
          if (!(await publishBatch(topic, [...batch], refusedKeys))) return;
      };
      const call = Promise.all(topics.map(publishTopic));
      underWay.add(call);
      await call.finally(() => underWay.delete(call));
      return outcomes;
    },
    // Kafka keeps messages whether a group waits for them or not.
    declare(topics, group) {
      declared.add(group);
      const refusal = topics.map(topicRefusal).find((error) => error !== undefined);
      return refusal === undefined ? Promise.resolve() : Promise.reject(refusal);
    },
    async consume(request) {
      const consumer = new KafkaConsumer(client, request, sessionTimeoutMs, runtime, format);
      await consumer.start();
      return consumer;
    },
    async lag(topics, group) {
      const read = (topic: string): Promise<readonly KafkaPosition[]> =>
        withDeadline(runtime, limit, async () => (await client.positions?.(group, topic)) ?? []).catch(
          (cause: unknown) => {
            if (isUnknownTopic(cause)) return [{ topic, partition: 0, committed: -1n, oldest: 0n, next: 0n }];
            throw unavailable('Kafka did not tell the offsets', cause);
          },
        );
      const positions = (await Promise.all(topics.map(read))).flat();
      const lag = lagOf(positions);
      if (declared.has(group) || positions.some(({ committed }) => committed >= 0n)) return lag;
      throw new BrokerError(
        'GROUP_NOT_FOUND',
        `Kafka has no offset of group ${JSON.stringify(group)} for ${JSON.stringify(topics)}; check the names, or declare ` +
          'the group if it has not received anything yet',
      );
    },
    async close() {
      // A client that closes fails its calls, also those whose records are stored.
      await settleWithin(runtime, LAST_CALLS_MS, Promise.all(underWay));
      await client.close();
    },
  };
  return createBroker<T>(driver, options);
}

/** Counts offsets, so also the gaps of compaction and transactions. */
function lagOf(positions: readonly KafkaPosition[]): number {
  if (positions.length === 0 || positions.some(({ next }) => next === undefined))
    throw new BrokerError(
      'BROKER_UNSUPPORTED',
      'this client of Kafka does not tell offsets; pass on its admin',
    );
  const counts = positions.map(
    ({ committed, oldest, next = oldest }) => next - (committed > oldest ? committed : oldest),
  );
  return counts.reduce((sum, count) => sum + Math.max(0, Number(count)), 0);
}

async function send(
  sendInTime: KafkaClient['send'],
  topic: string,
  batch: readonly KafkaRecord[],
): Promise<PublishOutcome> {
  const refusal = topicRefusal(topic);
  if (refusal !== undefined) return { failed: refusal, retryAfterMs: Number.POSITIVE_INFINITY };
  try {
    await sendInTime(topic, batch);
    return 'published';
  } catch (cause) {
    return { failed: cause };
  }
}

function tooLarge(topic: string, record: KafkaRecord): PublishOutcome {
  const failed = new InvalidMessageError(
    'MESSAGE_TOO_LARGE',
    `${JSON.stringify(topic)} does not take a message of ${bytesOf(record)} bytes; raise its max.message.bytes`,
  );
  return { failed, retryAfterMs: Infinity };
}

async function encoded(record: BrokerRecord, codec: KafkaCodec): Promise<KafkaRecord> {
  const value = await codec.encode?.(JSON.parse(record.payload));
  if (!isUint8Array(value))
    throw new InvalidOptionError(`codecs[${JSON.stringify(record.topic)}].encode()`, value, 'a Uint8Array');
  const converted = toKafka(record, value);
  if (bytesOf(converted) <= BATCH_BYTES) return converted;
  throw new InvalidMessageError(
    'MESSAGE_TOO_LARGE',
    `Kafka takes at most ${BATCH_BYTES} bytes, and this message has ${bytesOf(converted)} when it is encoded`,
  );
}

/** Cuts records, by their index, into batches that the server takes. */
function* batchesOf(records: ReadonlyMap<number, KafkaRecord>): Generator<Map<number, KafkaRecord>> {
  let batch = new Map<number, KafkaRecord>();
  let room = BATCH_BYTES;
  for (const [index, converted] of records) {
    const bytes = bytesOf(converted);
    if (bytes > room && batch.size > 0) {
      yield batch;
      batch = new Map();
      room = BATCH_BYTES;
    }
    batch.set(index, converted);
    room -= bytes;
  }
  if (batch.size > 0) yield batch;
}

function topicRefusal(topic: string): InvalidOptionError | undefined {
  if (/^(?!\.\.?$)[\w.-]{1,249}$/.test(topic)) return undefined;
  return new InvalidOptionError(
    'topic',
    topic,
    'a name that Kafka takes: up to 249 ASCII letters, digits, ".", "_" and "-"',
  );
}
