/**
 * RabbitMQ as a broker.
 *
 * @packageDocumentation
 */
import {
  choiceOption,
  deferred,
  describeError,
  identifierOption,
  onAbort,
  optionNames,
  retry,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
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
import { unavailable } from './unavailable.js';

/** A message of `amqplib`. */
export interface AmqpMessage {
  readonly content: Buffer;
  readonly fields: { readonly routingKey: string };
  readonly properties: {
    readonly messageId?: unknown;
    readonly timestamp?: unknown;
    readonly headers?: Readonly<Record<string, unknown>> | undefined;
  };
}

/** The methods of a channel of `amqplib` that the broker calls. */
export interface AmqpBrokerChannel {
  assertExchange(name: string, type: string, options: object): Promise<unknown>;
  assertQueue(name: string, options: object): Promise<unknown>;
  bindQueue(queue: string, exchange: string, key: string, args?: object): Promise<unknown>;
  bindExchange(destination: string, source: string, key: string): Promise<unknown>;
  prefetch(count: number): Promise<unknown>;
  consume(
    queue: string,
    receive: (message: AmqpMessage | null) => void,
  ): Promise<{ readonly consumerTag: string }>;
  cancel(consumerTag: string): Promise<unknown>;
  ack(message: AmqpMessage): void;
  close(): Promise<void>;
  on(event: string, listener: (message: AmqpMessage) => void): unknown;
}

/** A confirm channel of `amqplib`. */
export interface AmqpConfirmChannel extends AmqpBrokerChannel {
  publish(
    exchange: string,
    key: string,
    content: Buffer,
    options: object,
    confirmed: (error: unknown) => void,
  ): boolean;
}

/** The methods of a connection of `amqplib` (0.10, 1 or 2) that the broker calls. */
export interface AmqpBrokerConnection {
  createConfirmChannel(): Promise<AmqpConfirmChannel>;
  close(): Promise<void>;
  on(event: string, listener: () => void): unknown;
}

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

/**
 * RabbitMQ as a broker, with a durable queue for each group. `connect` opens a connection, such as `() => connect(url)` of
 * `amqplib`. The broker opens one to publish and one for each subscription, because RabbitMQ stops reading from a connection
 * that publishes when it runs out of memory, and opens them again when they are lost.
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
  });
  return createBroker<T>(driver, common);
}

type Layout = Required<Omit<RabbitmqBrokerOptions, keyof BrokerOptions>>;

/** An open channel with a connection of its own. */
interface Line {
  readonly channel: AmqpConfirmChannel;
  /** Aborts when the connection or the channel has ended. */
  readonly lost: AbortSignal;
  readonly close: () => Promise<void>;
}

class RabbitmqDriver implements BrokerDriver {
  readonly name = 'RabbitMQ';
  readonly capabilities = { order: 'group', maxBytes: MAX_BYTES } as const;
  /** Messages that no queue wants, once for each copy. RabbitMQ returns a message just before it confirms it. */
  readonly #returned: AmqpMessage[] = [];
  readonly #underWay = new Set<Promise<unknown>>();
  #publisher: Promise<Line> | undefined;

  constructor(
    readonly connect: () => Promise<AmqpBrokerConnection>,
    readonly runtime: Runtime,
    readonly layout: Layout,
  ) {}

  readonly publish: BrokerDriver['publish'] = (records) => {
    const outcomes = this.#publishing().then((line) =>
      publishByKey(records, (record) => this.#send(line, record)),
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
  #send({ channel }: Line, record: BrokerRecord): Promise<void> {
    const confirmed = deferred();
    const { exchange, withoutSubscriber } = this.layout;
    const fail = (cause: unknown): void => {
      confirmed.reject(
        // All other errors of the client tell of a channel that has ended.
        describeError(cause).includes('nacked')
          ? new BrokerError('BROKER_REFUSED', 'RabbitMQ did not take the message; is a queue full?', {
              cause,
            })
          : unavailable('the connection was lost before RabbitMQ confirmed the message', cause),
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
        ...record.headers,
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
      await this.#declareQueue(line.channel, topics, group, ordered);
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
      throw new BrokerError(
        'BROKER_REFUSED',
        `RabbitMQ has a queue ${JSON.stringify(group)} that was made with another orderBy, queueType or ` +
          'queueArguments; use those, or another group',
        { cause },
      );
    }
    // A fanout would bring every topic to every group, also a dead letter back to the group that gave it up.
    const source = exchangeType === 'fanout' ? `${exchange}.topics` : exchange;
    if (source !== exchange) {
      await channel.assertExchange(source, 'direct', { durable: true, internal: true });
      await channel.bindExchange(source, exchange, '');
    }
    for (const topic of topics) {
      const matching = exchangeType === 'headers' ? { 'x-match': 'all', topic } : {};
      await channel.bindQueue(group, source, topic, matching);
    }
  }

  readonly consume: BrokerDriver['consume'] = async (request) => {
    const { topics, group, ordered } = request;
    const open = async (): Promise<Line> => {
      const line = await this.#open();
      try {
        // Again, in case that somebody has deleted it.
        await this.#declareQueue(line.channel, topics, group, ordered);
      } catch (error) {
        await line.close();
        throw error;
      }
      return line;
    };
    const consumer = new RabbitmqConsumer(open, request, this.runtime);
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
    const ended = new AbortController();
    const end = (): void => {
      ended.abort();
    };
    let connection: AmqpBrokerConnection | undefined;
    try {
      connection = await this.connect();
      connection.on('error', () => undefined); // `close` follows
      connection.on('close', end);
      const channel = await connection.createConfirmChannel();
      channel.on('error', () => undefined);
      channel.on('close', end);
      const { exchange, exchangeType } = this.layout;
      await channel.assertExchange(exchange, exchangeType, { durable: true });
      const opened = connection;
      let closed: Promise<void> | undefined;
      const disconnect = (): Promise<void> =>
        (closed ??= Promise.resolve()
          .then(() => opened.close())
          .catch(() => undefined));
      // RabbitMQ can end a channel and leave its connection open.
      onAbort(ended.signal, () => void disconnect());
      return {
        channel,
        lost: ended.signal,
        async close() {
          // The channel first: RabbitMQ forgets what was sent on a connection that closes without it.
          await channel.close().catch(() => undefined);
          await disconnect();
          end();
        },
      };
    } catch (error) {
      await connection?.close().catch(() => undefined);
      throw unavailable('RabbitMQ cannot be used', error);
    }
  }
}

class RabbitmqConsumer implements DriverConsumer {
  readonly #closing = new AbortController();
  #line: Line | undefined;
  #tag = '';

  constructor(
    readonly open: () => Promise<Line>,
    readonly request: ConsumeRequest,
    readonly runtime: Runtime,
  ) {}

  async start(): Promise<void> {
    const line = await this.#receive();
    void this.#keepReceiving(line);
  }

  /** Opens a new line whenever the last is lost. */
  async #keepReceiving(first: Line): Promise<void> {
    const { signal } = this.#closing;
    const { failed } = this.request;
    for (let line = first; ;) {
      const lost = deferred();
      onAbort(line.lost, lost.resolve);
      await lost.promise;
      if (signal.aborted) return;
      failed(new BrokerError('BROKER_UNAVAILABLE', 'the connection to RabbitMQ was lost'));
      try {
        line = await retry(this.runtime, () => this.#receive(), {
          attempts: Number.POSITIVE_INFINITY,
          signal,
          maxMs: 5_000,
          onRetry: failed,
        });
      } catch {
        return; // closed meanwhile
      }
    }
  }

  async #receive(): Promise<Line> {
    const line = await this.open();
    this.#line = line;
    const { channel, lost } = line;
    const { maxInFlight, group, deliver } = this.request;
    await channel.prefetch(maxInFlight);
    const { consumerTag } = await channel.consume(group, (message) => {
      // The server has cancelled the consumer, as when somebody deletes the queue.
      if (message === null) void line.close();
      else if (!this.#closing.signal.aborted) {
        deliver({
          record: toRecord(message),
          signal: lost,
          acknowledge: () => {
            channel.ack(message);
          },
        });
      }
    });
    this.#tag = consumerTag;
    // It was closed while it connected again.
    if (this.#closing.signal.aborted) await line.close();
    return line;
  }

  readonly stop = async (): Promise<void> => {
    this.#closing.abort();
    // A cancel would activate a standby, which would get later messages while this member still holds earlier ones.
    if (this.request.ordered) return;
    if (this.#line?.lost.aborted === false) await this.#line.channel.cancel(this.#tag);
  };

  readonly close = async (): Promise<void> => {
    this.#closing.abort();
    await this.#line?.close();
  };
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
    headers: stringsOf(headers),
    createdAt: typeof createdAt === 'number' ? createdAt : 1_000 * Number(properties.timestamp ?? 0),
  };
}
