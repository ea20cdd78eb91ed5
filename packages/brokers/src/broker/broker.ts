import {
  InvalidMessageError,
  type Message,
  type PublishBatch,
  type PublishOutcome,
  type Topics,
} from '@quorate/outbox';
import { CHECK_START, KEEP_PUBLISHED_MS, stringifyPayload, watchOutcomes } from '@quorate/outbox/internal';
import {
  booleanOption,
  errorReporter,
  type ErrorReportOptions,
  type Health,
  identifierOption,
  InvalidOptionError,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  drainOption,
  exceedsAsJson,
  refuseJsonLoss,
  withDeadline,
  worstHealth,
} from '@quorate/runtime/internal';
import {
  batched,
  type BatchHandler,
  type BatchOptions,
  type StoringBatchOptions,
} from '../subscription/batches.js';
import type { BrokerCapabilities, BrokerDriver, BrokerRecord, GroupTopics } from '../contract.js';
import { BrokerError } from '../errors.js';
import { type GroupAdmin, groupAdmin, KnownGroups } from '../admin/group-admin.js';
import { namespaced } from '../driver/namespace.js';
import { sizeOf } from '../driver/record-size.js';
import {
  type ConsumerHandler,
  isOrdered,
  type Storing,
  type SubscribeOptions,
  subscribeSettings,
  topicsOption,
} from '../subscription/subscribe-options.js';
import { PublishHealth } from './publish-health.js';
import { checkAtStart, SafetyCheck } from './safety-check.js';
import { GroupSubscription, type Subscription } from '../subscription/subscription.js';
import { BROKER_OPTIONS } from '../driver/option-names.js';

/** Options that every broker has. */
export interface BrokerOptions extends ErrorReportOptions {
  /**
   * The time that the server has for each answer, in milliseconds. Past it the call fails, and a connection that the broker
   * opened itself is replaced.
   * @defaultValue 10_000; 25_000 on Kafka, whose clients first retry by themselves
   */
  readonly timeoutMs?: number;
  /**
   * Keeps an environment apart from others on the same server: its topics and groups are `<namespace>.<name>` there. Up to 32
   * letters, digits, `-` and `_`. Messages that wait under the names without it stay where they are.
   * @defaultValue none
   */
  readonly namespace?: string | undefined;
  /**
   * Uses a server although its settings can lose confirmed messages, such as a Redis without `appendonly`. Otherwise such a
   * server is refused with `BROKER_UNSAFE`.
   * @defaultValue false
   */
  readonly acceptLoss?: boolean;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** A message broker: the relay publishes to it, and consumers subscribe. */
export interface Broker<T extends object = Topics> extends AsyncDisposable {
  readonly name: string;
  readonly capabilities: BrokerCapabilities;
  /**
   * Publishes what a relay hands over: `createRelay({ db, publish: broker.publish })`. A message counts as published once
   * the broker has confirmed that it stored it, and keeps its id, so that an inbox lets it take effect once.
   *
   * It returns its failures. If a handler passes its message on and does not read the failure, the handler fails with it.
   *
   * `broker.publish` sends JSON, so a `Date` arrives as an ISO string. Values that JSON would lose, such as
   * `NaN` or a `Set`, fail with `VALUE_NOT_KEPT`.
   */
  readonly publish: PublishBatch<T>;
  /**
   * Makes messages of the topics wait for the group from now on, without receiving them. A subscription does it by itself;
   * call it where a consumer is deployed later than the publisher, with the `orderBy` of the subscription.
   */
  readonly declare: (
    topics: readonly (keyof T & string)[],
    group: string,
    options?: Pick<SubscribeOptions, 'orderBy'>,
  ) => Promise<void>;
  /**
   * Gives each message of the topics to one member of the group, at least once. It is acknowledged after the handler has
   * resolved, so commit your transaction inside of the handler, and let `inbox.once` drop the copies. Every group gets
   * every message.
   *
   * A handler that throws is called again after a delay, while other keys go on; after `retry.attempts` the message is
   * published to the topic `deadLetter`, with the reason in its headers. Resolves once the group receives; after that the
   * subscription outlives lost connections and restarts of the broker. It rejects if the broker is closed before that.
   */
  readonly subscribe: <K extends keyof T & string>(
    topics: readonly K[],
    group: string,
    handler: ConsumerHandler<Pick<T, K>>,
    options?: SubscribeOptions<Pick<T, K>>,
  ) => Promise<Subscription>;
  /**
   * Like `subscribe`, with a handler that gets the messages that are at hand together; in an ordered group at most one of
   * each key. A batch that fails is halved and tried again, so only a message that fails alone uses up its attempts.
   */
  readonly subscribeBatch: <K extends keyof T & string>(
    topics: readonly K[],
    group: string,
    handler: BatchHandler<Pick<T, K>>,
    options?: BatchOptions<Pick<T, K>>,
  ) => Promise<Subscription>;
  /** Rejects with `BROKER_UNSAFE` if the server's settings can lose confirmed messages. `publish`, `declare` and `subscribe` call it. */
  readonly check: () => Promise<void>;
  /** Runs a group: its lag, its dead letters, its removal. Asks the server nothing until one of them is called. */
  readonly group: (name: string) => GroupAdmin<T>;
  /**
   * Lists the groups that this object has subscribed or declared, and on PostgreSQL and NATS all on the server. Those that
   * only keep dead letters, under a name that ends in `.dead`, are left out.
   */
  readonly groups: () => Promise<readonly GroupTopics[]>;
  /** The worst health of the subscriptions, of the last publish of each topic, and of the connection to the server. */
  readonly health: () => Health;
  /**
   * Closes the subscriptions, whose running handlers can still publish, and then the connections that the broker opened itself.
   * Idempotent. If the server is silent, it
   * reports that and resolves within a second after `drainMs`; the client may then still have open sockets.
   */
  readonly close: (options?: {
    /** How long to wait for running handlers, in milliseconds. @defaultValue 5_000 */
    readonly drainMs?: number;
  }) => Promise<void>;
}

interface Member {
  readonly group: string;
  readonly topics: readonly string[];
}

/** The least time for closing the connections, if the subscriptions have used up all. */
const LAST_MOMENT_MS = 100;

/** A broker over a driver. Adapters call it; users call the function of their adapter, such as `rabbitmqBroker`. */
export function createBroker<T extends object = Topics>(
  given: BrokerDriver,
  options: BrokerOptions = {},
): Broker<T> {
  optionNames('createBroker', options, BROKER_OPTIONS);
  const driver = namespaced(given, options.namespace);
  const { runtime = systemRuntime } = options;
  const report = errorReporter(runtime, options);
  const subscriptions = new Set<GroupSubscription>();
  /** The subscriptions that are open or about to be. */
  const members = new Set<Member>();
  const windowFactor = driver.mailboxes === undefined ? 1 : (driver.mailboxes.windowFactor ?? 4);
  const known = new KnownGroups();
  const publishes = new PublishHealth(runtime);
  const acceptLoss = booleanOption('acceptLoss', options.acceptLoss ?? false);
  const unsafeSettings = acceptLoss ? undefined : given.unsafeSettings?.bind(given);
  const safety = unsafeSettings && new SafetyCheck(runtime, unsafeSettings);
  let closed: Promise<void> | undefined;
  let isDrained = false;
  const checkOpen = (): void => {
    if (closed !== undefined)
      throw new BrokerError(
        'BROKER_CLOSED',
        `this connection to ${driver.name} was closed; create a new one`,
      );
  };

  /** Handlers can use the broker until their subscriptions have closed. */
  const checkConnected = (): void => {
    if (subscriptions.size === 0 || isDrained) checkOpen();
  };

  const close = async (drainMs: number): Promise<void> => {
    const until = runtime.monotonic() + drainMs + CLOSE_GRACE_MS;
    await Promise.all([...subscriptions].map((one) => one.close({ drainMs })));
    isDrained = true;
    const timeoutMs = Math.max(LAST_MOMENT_MS, until - runtime.monotonic());
    await withDeadline(runtime, { timeoutMs, what: 'closing the connections' }, (signal) =>
      driver.close(signal),
    ).catch((error: unknown) => {
      report(error, `closing ${driver.name} failed`);
    });
    publishes.close();
  };

  async function subscribe<K extends keyof T & string>(
    topics: readonly K[],
    group: string,
    handler: ConsumerHandler<Pick<T, K>>,
    subscribeOptions: SubscribeOptions<Pick<T, K>>,
    storing?: Storing,
  ): Promise<GroupSubscription> {
    checkOpen();
    const names = topicsOption(topics);
    const settings = subscribeSettings(
      identifierOption('group', group),
      handler,
      subscribeOptions,
      windowFactor,
      storing,
    );
    if (names.includes(settings.deadLetter))
      throw new InvalidOptionError('deadLetter', settings.deadLetter, 'a topic outside this subscription');
    if (settings.partitioned && driver.capabilities.partitioned === undefined)
      throw new BrokerError(
        'BROKER_UNSUPPORTED',
        `the adapter for ${driver.name} does not have the option partitioned; leave it out, and one member receives`,
      );
    const member = { group: settings.group, topics: names };
    if (driver.capabilities.mixedTopics === false) checkSameTopics(driver, members, member);
    let leave: (() => Promise<void>) | undefined;
    const forget = (): void => {
      void leave?.();
      subscriptions.delete(subscription);
      members.delete(member);
    };
    const subscription = new GroupSubscription(driver, names, settings, runtime, report, forget);
    members.add(member);
    try {
      await safety?.run();
      // After a close, each further step could open a connection again.
      checkOpen();
      const database = storing?.databaseName;
      if (database !== undefined) leave = await driver.attend?.(names, settings.group, database);
      checkOpen();
      await driver.declare(names, settings.group, settings.ordered);
      known.add(group, names);
      checkOpen();
      // The group of this name keeps them until somebody subscribes as it.
      await driver.declare([settings.deadLetter], settings.deadLetter, true);
      checkOpen();
      subscriptions.add(subscription);
      await subscription.start();
      checkOpen();
    } catch (error) {
      forget();
      // A step that the close has interrupted fails with an error of its own.
      checkOpen();
      throw error;
    }
    return subscription;
  }

  const broker: Broker<T> = {
    name: driver.name,
    capabilities: driver.capabilities,
    async publish(messages, signal) {
      checkConnected();
      const records = messages.map((message) => toRecord(message, driver.capabilities.maxBytes));
      // A copy of a message shares its headers.
      const marks = messages.map(({ headers }) => headers);
      const send = (): Promise<readonly PublishOutcome[]> => publishRecords(driver, records, signal);
      const outcomes = await (safety?.run()?.then(send) ?? send()).catch((error: unknown) => {
        publishes.failed(error);
        throw error;
      });
      publishes.answered(records, outcomes);
      return watchOutcomes(outcomes, () => [signal, ...marks]);
    },
    health: () =>
      worstHealth(publishes.health(), driver.health?.(), ...[...subscriptions].map((one) => one.health())),
    async declare(topics, group, options = {}) {
      optionNames('Broker.declare', options, { orderBy: true });
      const { orderBy } = options;
      checkConnected();
      const names = topicsOption(topics);
      const [name, ordered] = [identifierOption('group', group), isOrdered(orderBy)];
      await safety?.run();
      await driver.declare(names, name, ordered);
      known.add(group, names);
    },
    subscribe: (topics, group, handler, subscribeOptions = {}) =>
      subscribe(topics, group, handler, subscribeOptions),
    async subscribeBatch(topics, group, handler, batchOptions = {}) {
      const member: { subscription?: GroupSubscription } = {};
      const { storing }: Pick<StoringBatchOptions, 'storing' | 'maxBatch'> = batchOptions;
      const [one, options] = batched(handler, batchOptions, windowFactor, () =>
        member.subscription?.checkLease(),
      );
      return (member.subscription = await subscribe(topics, group, one, options, storing));
    },
    async check() {
      checkConnected();
      await safety?.run();
    },
    group: (name) =>
      groupAdmin(driver, identifierOption('group', name), {
        checkOpen: checkConnected,
        isListed: async () => (await broker.groups()).some((one) => one.name === name),
        removed: (topics) => {
          known.delete(name, topics);
        },
        subscribed: () => [...members].flatMap(({ group, topics }) => (group === name ? topics : [])),
      }),
    async groups() {
      checkConnected();
      return known.with((await driver.groups?.()) ?? []);
    },
    async close(options = {}) {
      const { drainMs } = optionNames('Broker.close', options, { drainMs: true });
      await (closed ??= close(drainOption(drainMs)));
    },
    [Symbol.asyncDispose]: () => broker.close(),
  };
  Object.assign(broker.publish, {
    [KEEP_PUBLISHED_MS]: driver.capabilities.keepPublishedMs,
    [CHECK_START]: safety && (() => checkAtStart(broker.check)),
  });
  return broker;
}

/** Two subscriptions of one queue would get each other's messages for as long as they run. */
function checkSameTopics(driver: BrokerDriver, members: Iterable<Member>, { group, topics }: Member): void {
  for (const other of members) {
    if (other.group !== group) continue;
    if (other.topics.length === topics.length && other.topics.every((topic) => topics.includes(topic)))
      continue;
    throw new BrokerError(
      'GROUP_TOPICS_DIFFER',
      `group ${JSON.stringify(group)} has a subscription to ${JSON.stringify(other.topics)}, and on ${driver.name} its ` +
        `members share one queue; subscribe once to all topics, or choose another group for ${JSON.stringify(topics)}`,
    );
  }
}

/** Publishes records, and refuses those that the broker would drop for their size. */
async function publishRecords(
  driver: BrokerDriver,
  records: readonly BrokerRecord[],
  signal: AbortSignal,
): Promise<readonly PublishOutcome[]> {
  const { maxBytes } = driver.capabilities;
  const tooLarge = new Set(
    records.filter((record) => record.payload === UNWRITTEN || sizeOf(record) > maxBytes),
  );
  if (tooLarge.size === 0) return driver.publish(records, signal);
  // Later messages of its key have to wait for what the relay decides about a refused one.
  const blocked = new Set<string>();
  const sent = records.filter((record) => {
    if (tooLarge.has(record)) blocked.add(orderOf(record));
    return !blocked.has(orderOf(record));
  });
  const outcomes = sent.length === 0 ? [] : await driver.publish(sent, signal);
  const bySent = new Map(sent.map((record, index) => [record, outcomes[index]]));
  return records.map(
    (record) =>
      bySent.get(record) ??
      (tooLarge.has(record)
        ? {
            failed: new InvalidMessageError(
              'MESSAGE_TOO_LARGE',
              `${driver.name} takes at most ${maxBytes} bytes, and this message has ${record.payload === UNWRITTEN ? 'more' : sizeOf(record)}`,
            ),
            retryAfterMs: Number.POSITIVE_INFINITY,
          }
        : 'skipped'),
  );
}

/** The scope of the order. Identifiers hold no control characters. */
export function orderOf(record: Pick<BrokerRecord, 'topic' | 'key'>): string {
  return `${record.topic}\u0000${record.key}`;
}

/** Stands for a payload that is too large to be worth writing. No JSON is empty. */
const UNWRITTEN = '';

/** The fields of a relay's message. The outbox's own, such as `deliverAt`, would have no effect here. */
const MESSAGE_FIELDS = {
  id: true,
  topic: true,
  key: true,
  payload: true,
  payloadJson: true,
  headers: true,
  createdAt: true,
  attempts: true,
  partition: true,
  seq: true,
} as const;

/** The further fields of a dead letter or a kept message, which can be published as it was found. */
const FOUND_FIELDS = ['reason', 'diedAt', 'publishedAt', 'state'];

function toRecord(message: Message, maxBytes: number): BrokerRecord {
  optionNames('message', message, MESSAGE_FIELDS, FOUND_FIELDS);
  const { id, topic, key, headers, createdAt } = message;
  // A payload that has come as JSON was within a limit already.
  const isTooLarge = message.payloadJson === undefined && exceedsAsJson(message.payload, maxBytes);
  const payload = isTooLarge ? UNWRITTEN : stringifyPayload(message);
  if (!isTooLarge && payload !== message.payloadJson) refuseJsonLoss('message.payload', message.payload);
  // A driver may read the headers only after it has waited for its connection.
  return { id, topic, key, payload, headers: { ...headers }, createdAt };
}

/**
 * Publishes through a broker that confirms each message by itself: keys side by side, and the messages of a key one after
 * the other, each when its predecessor is confirmed. After a failure the rest of the key is skipped.
 */
export async function publishByKey(
  records: readonly BrokerRecord[],
  send: (record: BrokerRecord) => Promise<void>,
): Promise<readonly PublishOutcome[]> {
  const outcomes = records.map((): PublishOutcome => 'skipped');
  const keys = Map.groupBy(records.entries(), ([, record]) => orderOf(record));
  const publishKey = async (entries: readonly [index: number, record: BrokerRecord][]): Promise<void> => {
    for (const [index, record] of entries) {
      try {
        await send(record);
        outcomes[index] = 'published';
      } catch (failed) {
        outcomes[index] = { failed };
        return;
      }
    }
  };
  await Promise.all([...keys.values()].map(publishKey));
  return outcomes;
}
