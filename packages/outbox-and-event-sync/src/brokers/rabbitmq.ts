/**
 * RabbitMQ as a broker.
 *
 * @packageDocumentation
 */
import {
  abortable,
  choiceOption,
  deferred,
  describeError,
  type Health,
  identifierOption,
  linkSignals,
  optionNames,
  type Runtime,
  sleep,
  systemRuntime,
} from '@quorate/runtime';
import { Deadlines, type Loop, startLoop, type Turn } from '@quorate/runtime/internal';
import {
  type Broker,
  type BrokerDriver,
  BrokerError,
  type BrokerOptions,
  type BrokerRecord,
  type ConsumeRequest,
  createBroker,
  type DriverConsumer,
  publishByKey,
  type Topics,
} from '@quorate/outbox-and-event-sync';
import { stringsOf } from './headers.js';
import {
  type AmqpBrokerChannel,
  type AmqpBrokerConnection,
  type AmqpConfirmChannel,
  type AmqpMessage,
  type Line,
  openLine,
} from './rabbitmq-line.js';
import { matchesBinding } from './rabbitmq-binding.js';
import { timeoutOption } from './timeout.js';
import { unavailable } from './unavailable.js';

export type { AmqpBrokerChannel, AmqpBrokerConnection, AmqpConfirmChannel, AmqpMessage };

/** Options of {@link rabbitmqBroker}. */
export interface RabbitmqBrokerOptions extends BrokerOptions {
  /**
   * The exchange that events are published to. It is created if it does not exist.
   * @defaultValue 'quorate.events'
   */
  readonly exchange?: string;
  /**
   * Its type. The topic is the routing key; for `headers` it is also the header `topic`. A `fanout` gives everything to the
   * queues that you bind to it; groups get their own topics, through a second exchange `<exchange>.topics`.
   * @defaultValue 'topic'
   */
  readonly exchangeType?: 'topic' | 'direct' | 'fanout' | 'headers';
  /**
   * The type of the groups' queues. `quorum` queues are replicated in a cluster.
   * @defaultValue 'quorum'
   */
  readonly queueType?: 'quorum' | 'classic';
  /**
   * More arguments of the groups' queues, those of dead letters included. A full queue refuses new messages, unless you set
   * `x-overflow`. With `x-message-ttl` or `x-delivery-limit`, also set `x-dead-letter-exchange`, or RabbitMQ drops messages.
   */
  readonly queueArguments?: Readonly<Record<string, unknown>>;
  /**
   * Whether publishing fails when no queue is bound to the topic. `drop` is for events that nobody may want.
   * @defaultValue 'fail'
   */
  readonly withoutSubscriber?: 'fail' | 'drop';
}

/** The default limit of RabbitMQ 4. */
const MAX_BYTES = 2 ** 24;
/**
 * Quorum queues put a returned message back to its place only if they have a limit of deliveries, and drop it beyond. So
 * there is one that is never reached.
 */
const NO_DELIVERY_LIMIT = 2 ** 31 - 1;
const KEY_HEADER = 'quorate-key';
/** In milliseconds; AMQP's own timestamp has seconds. */
const CREATED_HEADER = 'quorate-created-at';
/** Goes before the names of users' headers that mean something to RabbitMQ or to us. */
const ESCAPE = 'quorate-header-';
/** RabbitMQ routes by `CC` and `BCC`, and ends the channel if one is a string. Quorum queues write their counts. */
const RESERVED = new Set([
  'CC',
  'BCC',
  'x-delivery-count',
  'x-acquired-count',
  'topic',
  KEY_HEADER,
  CREATED_HEADER,
]);
/** Reply codes of AMQP. */
const ACCESS_REFUSED = 403;
const PRECONDITION_FAILED = 406;

/**
 * RabbitMQ as a broker, with a durable queue for each group. `connect` opens a connection, such as `() => connect(url)` of
 * `amqplib`. The broker opens one to publish and one for each subscription, because RabbitMQ stops reading from a connection
 * that publishes when it runs out of memory, and opens them again when they are lost or fall silent. The server frees the
 * messages of a machine that vanished after two heartbeats, so add `?heartbeat=5` to the address.
 *
 * A message counts as published once RabbitMQ has confirmed that a queue has it.
 */
export function rabbitmqBroker<T extends object = Topics>(
  connect: () => Promise<AmqpBrokerConnection>,
  options: RabbitmqBrokerOptions = {},
): Broker<T> {
  const { exchange, exchangeType, queueType, queueArguments, withoutSubscriber, ...common } = options;
  optionNames('options', options, {
    exchange: true,
    exchangeType: true,
    queueType: true,
    queueArguments: true,
    withoutSubscriber: true,
    timeoutMs: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  const driver = new RabbitmqDriver(connect, common.runtime ?? systemRuntime, {
    exchange: identifierOption('exchange', exchange ?? 'quorate.events'),
    exchangeType: choiceOption('exchangeType', exchangeType ?? 'topic', [
      'topic',
      'direct',
      'fanout',
      'headers',
    ]),
    queueType: choiceOption('queueType', queueType ?? 'quorum', ['quorum', 'classic']),
    queueArguments: queueArguments ?? {},
    withoutSubscriber: choiceOption('withoutSubscriber', withoutSubscriber ?? 'fail', ['fail', 'drop']),
    timeoutMs: timeoutOption(common),
  });
  return createBroker<T>(driver, common);
}

type Layout = Required<Omit<RabbitmqBrokerOptions, keyof BrokerOptions>> & { readonly timeoutMs: number };

class RabbitmqDriver implements BrokerDriver {
  readonly name = 'RabbitMQ';
  readonly capabilities = {
    order: 'group',
    maxBytes: MAX_BYTES,
    mixedTopics: false,
    passesFailingKeys: 'window',
  } as const;
  readonly covers = (pattern: string, topic: string): boolean =>
    this.layout.exchangeType === 'topic' && matchesBinding(pattern, topic);
  /** Messages that no queue wants, once for each copy. RabbitMQ returns a message just before it confirms it. */
  readonly #returned: AmqpMessage[] = [];
  readonly #underWay = new Set<Promise<unknown>>();
  readonly #deadlines: Deadlines;
  #publisher: Promise<Line> | undefined;

  constructor(
    readonly connect: () => Promise<AmqpBrokerConnection>,
    readonly runtime: Runtime,
    readonly layout: Layout,
  ) {
    this.#deadlines = new Deadlines(runtime);
  }

  readonly publish: BrokerDriver['publish'] = (records) => {
    const outcomes = this.#publishing().then((line) =>
      publishByKey(records, (record) => line.answer(this.#send(line, record))),
    );
    this.#underWay.add(outcomes);
    return outcomes.finally(() => this.#underWay.delete(outcomes));
  };

  /** Whether a copy of the record came back. Each return counts once. */
  #takeReturn({ id, topic }: BrokerRecord): boolean {
    const index = this.#returned.findIndex(
      ({ fields, properties }) => properties.messageId === id && fields.routingKey === topic,
    );
    if (index !== -1) this.#returned.splice(index, 1);
    return index !== -1;
  }

  /** Resolves when a queue has the record. */
  #send({ channel, lost }: Line, record: BrokerRecord): Promise<void> {
    const confirmed = deferred();
    const { exchange, withoutSubscriber } = this.layout;
    const fail = (cause: unknown): void => {
      // The client tells each publish only that the channel has closed, and the channel's listeners why.
      const reason = lost.aborted ? ((lost.reason as Error).cause ?? cause) : cause;
      confirmed.reject(
        // All other errors of the client tell of a channel that has ended.
        describeError(cause).includes('nacked')
          ? new BrokerError('BROKER_REFUSED', 'RabbitMQ did not take the message; is a queue full?', {
              cause,
            })
          : failureOf(reason, 'the connection was lost before RabbitMQ confirmed the message'),
      );
    };
    const options = {
      messageId: record.id,
      type: record.topic,
      timestamp: Math.floor(record.createdAt / 1_000),
      contentType: 'application/json',
      persistent: true,
      mandatory: withoutSubscriber === 'fail',
      headers: {
        ...renamed(record.headers, (name) =>
          RESERVED.has(name) || name.startsWith(ESCAPE) ? ESCAPE + name : name,
        ),
        topic: record.topic,
        [KEY_HEADER]: record.key,
        [CREATED_HEADER]: record.createdAt,
      },
    };
    try {
      channel.publish(exchange, record.topic, Buffer.from(record.payload), options, (error) => {
        const returned = this.#takeReturn(record);
        if (error !== null && error !== undefined) fail(error);
        else if (returned)
          confirmed.reject(
            new BrokerError(
              'NO_SUBSCRIBER',
              `no queue is bound for topic ${JSON.stringify(record.topic)}; subscribe or declare a group first, ` +
                "or choose withoutSubscriber: 'drop'",
            ),
          );
        else confirmed.resolve();
      });
    } catch (error) {
      fail(error);
    }
    return confirmed.promise;
  }

  readonly declare: BrokerDriver['declare'] = async (topics, group, ordered) => {
    // On a line of its own, because RabbitMQ ends the channel when it refuses.
    const line = await this.#open();
    try {
      await line.answer(this.#declareQueue(line.channel, topics, group, ordered));
    } finally {
      await line.close();
    }
  };

  async #declareQueue(
    channel: AmqpBrokerChannel,
    topics: readonly string[],
    group: string,
    ordered: boolean,
  ): Promise<void> {
    const { exchange, exchangeType, queueType, queueArguments } = this.layout;
    const isLimited = 'x-max-length' in queueArguments || 'x-max-length-bytes' in queueArguments;
    try {
      await channel.assertQueue(group, {
        durable: true,
        arguments: {
          'x-queue-type': queueType,
          'x-single-active-consumer': ordered,
          ...(queueType === 'quorum' ? { 'x-delivery-limit': NO_DELIVERY_LIMIT } : {}),
          // By default a full queue drops its oldest messages, which were confirmed.
          ...(isLimited ? { 'x-overflow': 'reject-publish' } : {}),
          ...queueArguments,
        },
      });
    } catch (cause) {
      if (replyCodeOf(cause) !== PRECONDITION_FAILED) throw failureOf(cause);
      if (!describeError(cause).includes('inequivalent'))
        throw new BrokerError('BROKER_REFUSED', `RabbitMQ refuses the queue: ${describeError(cause)}`, {
          cause,
        });
      throw new BrokerError(
        'BROKER_REFUSED',
        `RabbitMQ has a queue ${JSON.stringify(group)} that was made with another orderBy, queueType or ` +
          'queueArguments; use those, or another group',
        { cause },
      );
    }
    // A fanout would bring every topic to every group, also a dead letter back to the group that gave it up.
    const source = exchangeType === 'fanout' ? `${exchange}.topics` : exchange;
    try {
      if (source !== exchange) {
        await channel.assertExchange(source, 'direct', { durable: true, internal: true });
        await channel.bindExchange(source, exchange, '');
      }
      for (const topic of topics) {
        const matching = exchangeType === 'headers' ? { 'x-match': 'all', topic } : {};
        await channel.bindQueue(group, source, topic, matching);
      }
    } catch (cause) {
      throw failureOf(cause);
    }
  }

  readonly consume: BrokerDriver['consume'] = async (request) => {
    const { topics, group, ordered } = request;
    const open = async (): Promise<Line> => {
      const line = await this.#open();
      try {
        // Again, in case that somebody has deleted it.
        await line.answer(this.#declareQueue(line.channel, topics, group, ordered));
      } catch (error) {
        await line.close();
        throw error;
      }
      return line;
    };
    const consumer = new RabbitmqConsumer(open, request, this.runtime, this.layout.timeoutMs);
    await consumer.start();
    return consumer;
  };

  readonly close = async (): Promise<void> => {
    // A channel that closes stores its last messages without confirming them.
    await Promise.allSettled(this.#underWay);
    const line = await this.#publisher?.catch(() => undefined);
    await line?.close();
  };

  /** The line to publish on; a new one if the last was lost. */
  #publishing(): Promise<Line> {
    if (this.#publisher !== undefined) return this.#publisher;
    const opening = this.#open();
    const forget = (): void => {
      if (this.#publisher === opening) this.#publisher = undefined;
    };
    opening.then(({ channel, lost }) => {
      channel.on('return', (message) => this.#returned.push(message));
      if (lost.aborted) forget();
      else lost.addEventListener('abort', forget, { once: true });
    }, forget);
    this.#publisher = opening;
    return opening;
  }

  /** Opens a connection with a channel, and makes sure that the exchange exists: a missing one would end the channel. */
  async #open(): Promise<Line> {
    const { exchange, exchangeType, timeoutMs } = this.layout;
    const line = await openLine(this.connect, this.#deadlines, timeoutMs);
    try {
      await line.answer(line.channel.assertExchange(exchange, exchangeType, { durable: true }));
      return line;
    } catch (error) {
      await line.close();
      throw failureOf(error);
    }
  }
}

class RabbitmqConsumer implements DriverConsumer {
  readonly #loop: Loop;
  readonly #started = deferred();
  #hasStarted = false;
  #line: Line | undefined;
  #tag = '';

  constructor(
    readonly open: () => Promise<Line>,
    readonly request: ConsumeRequest,
    readonly runtime: Runtime,
    readonly timeoutMs: number,
  ) {
    this.#loop = startLoop({
      runtime,
      what: 'receiving',
      // Each request has its own deadline, and several come before the first delivery.
      turnTimeoutMs: 6 * timeoutMs,
      backoff: { maxMs: 5_000 },
      turn: (turn) => this.#receive(turn),
      report: (error) => {
        if (this.#hasStarted) request.failed(error);
        else this.#started.reject(error);
      },
    });
  }

  /** Resolves once it receives, and rejects when the first attempt fails. */
  async start(): Promise<void> {
    await this.#started.promise.catch(async (error: unknown) => {
      await this.close();
      throw error;
    });
  }

  /** Receives on one line, until it is lost or falls silent. A stop leaves it open for the last acknowledgements. */
  async #receive({ stopping, progress }: Turn): Promise<number> {
    await this.#line?.close();
    const line = (this.#line = await this.open());
    const { channel, lost, answer } = line;
    const { maxInFlight, group, deliver } = this.request;
    const receive = (message: AmqpMessage | null): void => {
      // The server has cancelled the consumer, as when somebody deletes the queue.
      if (message === null) void line.close();
      else if (!stopping.aborted) {
        const acknowledge = (): void => {
          channel.ack(message);
        };
        deliver({ record: toRecord(message), signal: lost, acknowledge });
      }
    };
    await answer(channel.prefetch(maxInFlight));
    const consuming = channel.consume(group, receive).catch((cause: unknown) => {
      throw failureOf(cause);
    });
    this.#tag = (await answer(consuming)).consumerTag;
    this.#hasStarted = true;
    this.#started.resolve();
    using open = linkSignals(stopping, lost);
    for (;;) {
      progress();
      await sleep(this.runtime, this.timeoutMs / 3, { signal: open.signal });
      // A ping: the client's own heartbeats notice silence only after two minutes by default.
      await abortable(answer(channel.prefetch(maxInFlight)), open.signal);
    }
  }

  readonly health = (): Health => this.#loop.health();

  readonly stop = async (): Promise<void> => {
    await this.#loop.stop(Infinity);
    // A cancel would activate a standby, which would get later messages while this member still holds earlier ones.
    if (this.request.ordered) return;
    if (this.#line?.lost.aborted === false) await this.#line.answer(this.#line.channel.cancel(this.#tag));
  };

  readonly close = async (): Promise<void> => {
    await this.#loop.stop(Infinity);
    await this.#line?.close();
  };
}

const replyCodeOf = (error: unknown): unknown => (error as { code?: unknown } | undefined)?.code;

/** Tells a permission that is missing from a request whose outcome is unknown. */
function failureOf(cause: unknown, what = 'RabbitMQ cannot be used'): BrokerError {
  if (replyCodeOf(cause) !== ACCESS_REFUSED) return unavailable(what, cause);
  return new BrokerError(
    'BROKER_REFUSED',
    'RabbitMQ denies access; the user needs the permissions configure, write and read on the exchange and on the queues of ' +
      `the group and of its dead letters: ${describeError(cause)}`,
    { cause },
  );
}

function renamed(
  headers: BrokerRecord['headers'],
  rename: (name: string) => string,
): BrokerRecord['headers'] {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [rename(name), value]));
}

/** A message as the broker contract has it, whoever has published it. */
function toRecord({ content, fields, properties }: AmqpMessage): BrokerRecord {
  const { topic, [KEY_HEADER]: key, [CREATED_HEADER]: createdAt, ...headers } = properties.headers ?? {};
  const id = typeof properties.messageId === 'string' ? properties.messageId : '';
  return {
    id,
    topic: typeof topic === 'string' ? topic : fields.routingKey,
    key: typeof key === 'string' ? key : id,
    payload: content.toString(),
    headers: renamed(stringsOf(headers), (name) =>
      name.startsWith(ESCAPE) ? name.slice(ESCAPE.length) : name,
    ),
    createdAt: typeof createdAt === 'number' ? createdAt : 1_000 * Number(properties.timestamp ?? 0),
  };
}
