/**
 * NATS JetStream as a broker.
 *
 * @packageDocumentation
 */
import { createHash } from 'node:crypto';
import {
  errorReporter,
  identifierOption,
  integerOption,
  numberOption,
  onAbort,
  optionNames,
  sleep,
  systemRuntime,
} from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import {
  type Broker,
  type BrokerDriver,
  BrokerError,
  type BrokerOptions,
  type ConsumeRequest,
  createBroker,
  type Delivery,
  GroupMember,
  type MemberPort,
  noSubscriber,
  publishByKey,
  TopicLeases,
  type Topics,
} from '@quorate/outbox-and-event-sync';
import { fromEnvelope, toEnvelope } from './envelope.js';
import { natsLease } from './nats-lease.js';
import {
  awaitedSubjects,
  ensureConsumer,
  ensureStream,
  type JetStreamAdmin,
  lagOf,
  removeConsumer,
} from './nats-streams.js';
import { timeoutOption } from './timeout.js';
import { unavailable } from './unavailable.js';

/** A message of `@nats-io/jetstream`. */
export interface JetStreamMessage {
  readonly seq: number;
  readonly data: Uint8Array;
  readonly info: { readonly deliverySequence: number };
  ack(): void;
  nak(): void;
  working(): void;
}

export type { JetStreamAdmin };

/** The methods of `jetstream(connection)` of `@nats-io/jetstream` (3) that the broker calls. */
export interface JetStream {
  publish(
    subject: string,
    payload: Uint8Array | string,
    options?: { timeout?: number; expect?: { lastSubjectSequence: number } },
  ): Promise<unknown>;
  jetstreamManager(): Promise<JetStreamAdmin>;
  readonly consumers: {
    get(
      stream: string,
      consumer: string,
    ): Promise<{
      info(): Promise<{
        readonly num_ack_pending: number;
        readonly delivered: { readonly consumer_seq: number };
      }>;
      fetch(options: { max_messages: number; expires: number }): Promise<AsyncIterable<JetStreamMessage>>;
    }>;
  };
}

/** Options of {@link natsBroker}. */
export interface NatsBrokerOptions extends BrokerOptions {
  /**
   * The stream, which is created if it does not exist, and the beginning of its subjects: `<stream>.<topic>`.
   * @defaultValue 'quorate'
   */
  readonly stream?: string;
  /**
   * How long a consumer that is silent keeps its messages, in milliseconds. After a crash the others wait up to twice as long.
   * @defaultValue 10_000
   */
  readonly leaseMs?: number;
  /**
   * How many servers of a cluster keep each message, from 1 to 5. A stream that has fewer replicas gets more; none loses any.
   * @defaultValue 3 for a new stream where there are three servers, else 1; a stream that exists stays as it is
   */
  readonly replicas?: number;
}

/** The default limit of a NATS server. */
const MAX_BYTES = 2 ** 20;
const NANOSECONDS = 1e6;
/** The client drops what is published while it connects again, so an answer is awaited for half a lease, or for this long. */
const MIN_PUBLISH_MS = 2_000;
/** The shortest time for which the client fetches. */
const FETCH_MS = 1_000;
/** Small, because a fetch that comes before the redeliveries brings new messages, which then wait in memory. */
const COLLECT_BATCH = 32;
/** A publisher notices within this time that a topic has lost its last consumer. */
const CONSUMERS_MS = 1_000;

/** A stop waits this long for the fetch in flight, whose messages can then be given back. */
const LAST_FETCH_MS = 300;
const ADVICE =
  'the client replaces a silent connection after three times its pingInterval, so set that to a few seconds';

type Consumer = Awaited<ReturnType<JetStream['consumers']['get']>>;

/**
 * NATS JetStream as a broker: `natsBroker(jetstream(connection))`. It needs NATS 2.9 or newer.
 *
 * A message counts as published once JetStream has stored it, which is on disk only with `sync_interval: always` in the
 * server's settings. It is deleted when every group has acknowledged it.
 */
export function natsBroker<T extends object = Topics>(
  client: JetStream,
  options: NatsBrokerOptions = {},
): Broker<T> {
  const { stream = 'quorate', leaseMs = 10_000, replicas, ...common } = options;
  optionNames('options', options, {
    stream: true,
    leaseMs: true,
    replicas: true,
    timeoutMs: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  identifierOption('stream', stream);
  numberOption('leaseMs', leaseMs, { min: 1_000, max: 3_600_000 });
  if (replicas !== undefined) integerOption('replicas', replicas, { min: 1, max: 5 });
  const { runtime = systemRuntime } = common;
  const report = errorReporter(runtime, common);
  const timeout = timeoutOption(common, Math.max(MIN_PUBLISH_MS, leaseMs / 2));

  /** The lease of a group is the last message of its subject, and expires with it. */
  const leases = `${stream}-leases-${leaseMs}`;
  let ready: Promise<JetStreamAdmin> | undefined;
  let hasWarned = false;
  const prepare = async (): Promise<JetStreamAdmin> => {
    const admin = await client.jetstreamManager();
    const warning = [
      await ensureStream(admin, stream, { retention: 'interest' }, replicas),
      await ensureStream(
        admin,
        leases,
        { max_msgs_per_subject: 1, max_age: leaseMs * NANOSECONDS },
        replicas,
      ),
    ].find((one) => one !== undefined);
    if (warning !== undefined && !hasWarned) report(warning, 'NATS can lose messages');
    hasWarned ||= warning !== undefined;
    return admin;
  };
  const manager = (): Promise<JetStreamAdmin> => {
    ready ??= prepare();
    ready.catch(() => (ready = undefined));
    return ready;
  };

  const declare: BrokerDriver['declare'] = async (topics, group) => {
    const admin = await manager();
    for (const topic of topics) {
      await ensureConsumer(admin, stream, consumerName(group, topic), {
        description: `${group} receives ${topic}`,
        filter_subject: subjectOf(stream, topic),
        ack_policy: 'explicit',
        ack_wait: leaseMs * NANOSECONDS,
        max_ack_pending: -1,
      });
    }
  };

  /** Whether some consumer waits for a subject. JetStream confirms others too, and drops them. */
  let isAwaited: (subject: string) => boolean = () => false;
  let listedAt = Number.NEGATIVE_INFINITY;
  const listConsumers = async (): Promise<void> => {
    const begun = runtime.monotonic();
    [isAwaited, listedAt] = [await awaitedSubjects(await manager(), stream), begun];
  };

  const driver: BrokerDriver = {
    name: 'NATS',
    capabilities: {
      order: 'group',
      maxBytes: MAX_BYTES - 4_096,
      mixedTopics: true,
      passesFailingKeys: 'buffered',
    },
    async publish(records) {
      const topics = new Set(records.map(({ topic }) => topic));
      const subjects = new Map([...topics].map((topic) => [topic, subjectOf(stream, topic)]));
      if (
        runtime.monotonic() - listedAt >= CONSUMERS_MS ||
        [...subjects.values()].some((subject) => !isAwaited(subject))
      )
        await withDeadline(
          runtime,
          { timeoutMs: timeout, what: 'listing the consumers' },
          listConsumers,
        ).catch(throwBrokerError);
      return publishByKey(records, async (record) => {
        const subject = subjects.get(record.topic);
        if (subject === undefined || !isAwaited(subject)) throw noSubscriber(record.topic);
        // Without an id for JetStream to drop copies by: it would also drop what is published anew on purpose.
        await client.publish(subject, toEnvelope(record), { timeout }).catch(throwBrokerError);
      });
    },
    declare,
    consume(request) {
      const port = memberPort(request, manager);
      return Promise.resolve(new GroupMember(port, request, leaseMs, runtime));
    },
    lag: async (topics, group) =>
      lagOf(
        await manager(),
        stream,
        topics.map((topic) => consumerName(group, topic)),
      ),
    async remove(topics, group) {
      for (const topic of topics) await removeConsumer(await manager(), stream, consumerName(group, topic));
      listedAt = Number.NEGATIVE_INFINITY;
    },
    close: () => Promise.resolve(),
  };
  return createBroker<T>(driver, common);

  /**
   * Fetches until `own` has every message that was delivered and never acknowledged, and returns the number of the last
   * delivery. JetStream redelivers each when its own time is over, in any order and between newer ones, so none can be handled
   * before all are here.
   */
  async function collectPending(
    consumer: Consumer,
    own: Map<number, JetStreamMessage>,
    signal: AbortSignal,
  ): Promise<number> {
    for (let fewest = Number.POSITIVE_INFINITY, waits = 0; ;) {
      signal.throwIfAborted();
      const { num_ack_pending: pending, delivered } = await consumer.info();
      const missing = pending - own.size;
      waits = missing < fewest ? 0 : waits + 1;
      fewest = Math.min(fewest, missing);
      // A message that stays away for three leases was deleted from the stream.
      if (missing <= 0 || waits > 6) return delivered.consumer_seq;
      if (waits > 0) await sleep(runtime, leaseMs / 2, { signal });
      const batch = { max_messages: Math.min(missing, COLLECT_BATCH), expires: FETCH_MS };
      for await (const message of await consumer.fetch(batch)) own.set(message.seq, message);
    }
  }

  function memberPort(request: ConsumeRequest, admin: () => Promise<JetStreamAdmin>): MemberPort {
    const { topics, group, ordered, room, deliver } = request;
    /** Messages that are not acknowledged, by topic and number. */
    const held = new Map<string, Map<number, JetStreamMessage>>(topics.map((topic) => [topic, new Map()]));
    const record = natsLease({ client, admin, stream: leases, subjectIn: (name) => subjectOf(name, group) });
    const topicLeases = new TopicLeases(record, request, runtime);
    let heldUnder: AbortSignal | undefined;
    /** Held messages that the subscription has got. The others came while it took none, or wait for earlier ones. */
    const delivered = new WeakSet<JetStreamMessage>();

    const receiveTopic = async (
      topic: string,
      open: AbortSignal,
      signal: AbortSignal,
      answered?: () => void,
    ): Promise<void> => {
      const own = held.get(topic) ?? new Map<number, JetStreamMessage>();
      const consumer = await client.consumers.get(stream, consumerName(group, topic));
      const handOver = (message: JetStreamMessage): void => {
        if (open.aborted || delivered.has(message)) return;
        delivered.add(message);
        deliver(deliveryOf(message, topic, own, signal));
      };
      let last = ordered ? await collectPending(consumer, own, open) : 0;
      for (const message of inOrder(own)) {
        await room();
        handOver(message);
      }
      while (!open.aborted) {
        const count = Math.ceil((await room()) / topics.length);
        open.throwIfAborted();
        const before = last;
        const messages = await consumer.fetch({ max_messages: count, expires: FETCH_MS });
        const ignore = onAbort(open, () => {
          runtime.setTimer(LAST_FETCH_MS, () => (messages as { stop?(): void }).stop?.());
        });
        for await (const message of messages) {
          const { deliverySequence } = message.info;
          if (ordered && deliverySequence !== last + 1) throw new Error('deliveries were lost on their way');
          last = deliverySequence;
          own.set(message.seq, message);
          handOver(message);
        }
        ignore();
        // Fails if somebody has deleted the consumer, which a fetch does not tell.
        if (last === before) await consumer.info();
        answered?.();
      }
    };

    return {
      advice: ADVICE,
      lease: topicLeases.lease,
      async receive(open, signal, answered) {
        // Deliveries under a lease that was lost are void, even if nobody else took the lease meanwhile.
        if (heldUnder !== signal) for (const own of held.values()) own.clear();
        heldUnder = signal;
        const ended = new AbortController();
        const any = AbortSignal.any([open, ended.signal]);
        const readers = new Map<string, Promise<void>>();
        // The first failure ends the other topics.
        const fail = (error: unknown): void => {
          ended.abort(error);
        };
        const begin = (): void => {
          for (const topic of ordered ? topicLeases.held : topics)
            if (!readers.has(topic))
              readers.set(topic, receiveTopic(topic, any, signal, answered).catch(fail));
        };
        // Another member may have some of the topics, until it leaves.
        begin();
        while (readers.size < topics.length && !any.aborted) {
          await sleep(runtime, FETCH_MS / 4, { signal: any }).catch(() => undefined);
          begin();
        }
        await Promise.all(readers.values());
        ended.signal.throwIfAborted();
      },
      async keep() {
        for (const own of held.values()) for (const message of own.values()) message.working();
        // Those have no answer. The answer to a later request shows that they have arrived.
        if (!ordered) await (await admin()).streams.info(stream);
      },
      release() {
        for (const own of held.values()) {
          for (const message of inOrder(own)) message.nak();
          own.clear();
        }
        return Promise.resolve();
      },
      declare() {
        // The streams may be gone too.
        ready = undefined;
        return declare(topics, group, ordered);
      },
    };
  }
}

/** Tells a refusal, such as that of a full stream or of a message over `max_payload`, from a missing answer. */
function throwBrokerError(cause: unknown): never {
  if (cause instanceof Error && ['JetStreamApiError', 'InvalidArgumentError'].includes(cause.name))
    throw new BrokerError('BROKER_REFUSED', `NATS did not take the message: ${cause.message}`, { cause });
  throw unavailable(`NATS did not confirm the message (${ADVICE})`, cause);
}

function inOrder(messages: ReadonlyMap<number, JetStreamMessage>): JetStreamMessage[] {
  return [...messages.values()].sort((a, b) => a.seq - b.seq);
}

function deliveryOf(
  message: JetStreamMessage,
  topic: string,
  held: Map<number, JetStreamMessage>,
  signal: AbortSignal,
): Delivery {
  return {
    record: fromEnvelope(message.data, topic),
    signal,
    acknowledge() {
      // An answer after the time would settle the message for its next holder.
      if (signal.aborted) return;
      message.ack();
      held.delete(message.seq);
    },
  };
}

/** A subject has no spaces or wildcards, and no empty parts. */
function subjectOf(prefix: string, name: string): string {
  const parts = name.split('.').map((part) => encodeURIComponent(part).replaceAll('*', '%2A') || '%');
  return `${prefix}.${parts.join('.')}`;
}

/** A name that is readable, and differs for each group and topic. */
function consumerName(group: string, topic: string): string {
  const hash = createHash('sha256').update(`${group}\u0000${topic}`).digest('base64url').slice(0, 16);
  return `${`${group}-${topic}`.replaceAll(/[^\w-]/g, '_').slice(0, 100)}-${hash}`;
}
