/**
 * Links over RabbitMQ.
 *
 * @packageDocumentation
 */
import { abortable, onAbort, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import { isError, type Loop, settleWithin, startLoop, type Turn } from '@quorate/runtime/internal';
import { type Bus, type BusEvents, TransportError } from '@quorate/transport';

/** The methods of a channel of `amqplib` that the bus calls. */
export interface AmqpChannel {
  assertExchange(name: string, type: 'direct', options: object): Promise<unknown>;
  assertQueue(name: string, options: object): Promise<{ readonly queue: string }>;
  bindQueue(queue: string, exchange: string, key: string): Promise<unknown>;
  consume(
    queue: string,
    receive: (message: { readonly content: Buffer } | null) => void,
    options: object,
  ): Promise<unknown>;
  publish(exchange: string, key: string, content: Buffer): boolean;
  on(event: string, listener: () => void): unknown;
}

/** The methods of a connection of `amqplib` that the bus calls. */
export interface AmqpConnection {
  createChannel(): Promise<AmqpChannel>;
  close(): Promise<void>;
  on(event: string, listener: () => void): unknown;
}

/** Options of {@link rabbitmqBus}. */
export interface RabbitmqBusOptions {
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

const EXCHANGE = 'quorate';
/** The largest message that RabbitMQ 4 accepts by default. */
const MAX_BYTES = 2 ** 24;
const OPEN_TIMEOUT_MS = 10_000;
/** A connection whose close is not confirmed in this time is silent. */
const GOODBYE_MS = 500;

/**
 * RabbitMQ as the medium of `createBrokerLink`. `connect` opens a connection, such as
 * `() => connect(url, { noDelay: true })` of `amqplib`; without `noDelay`, some messages wait for 40 ms. The
 * bus opens two, because RabbitMQ stops reading from a connection that publishes when it runs out of memory, and opens
 * them again when they are lost or fall silent. Each node has a queue of its own, which goes with its connection.
 */
export function rabbitmqBus(connect: () => Promise<AmqpConnection>, options: RabbitmqBusOptions = {}): Bus {
  optionNames('rabbitmqBus', options, { runtime: true });
  return new RabbitmqBus(connect, options.runtime ?? systemRuntime);
}

/** amqplib gives a refused login no code, so its text has to tell. */
const isRefusal = (error: unknown): boolean =>
  isError(error) && /ACCESS.REFUSED|NOT.ALLOWED/.test(error.message);

class RabbitmqBus implements Bus {
  readonly echoes = true;
  readonly maxBytes = MAX_BYTES;
  #loop: Loop | undefined;
  /** The present connections. Aborting `lost` ends them. */
  #open: { readonly publisher: AmqpChannel; readonly lost: AbortController } | undefined;
  /** Resolves when the connections that were given up have ended. */
  #ended: Promise<unknown> = Promise.resolve();
  /** The server's reason to block the publisher. It outlasts that connection, because the next one is blocked too. */
  #alarm: Error | undefined;

  constructor(
    readonly connect: () => Promise<AmqpConnection>,
    readonly runtime: Runtime,
  ) {}

  start(subjects: readonly string[], events: BusEvents): Promise<void> {
    let first: PromiseWithResolvers<void> | undefined = Promise.withResolvers();
    const started = first.promise;
    const turn = async (given: Turn): Promise<number> => {
      const lost = new AbortController();
      const publisher = await this.#connect(subjects, events, lost, given);
      this.#open = { publisher, lost };
      onAbort(lost.signal, () => {
        this.#open = undefined;
        events.down();
        this.#loop?.wake(50);
      });
      if (first === undefined) events.up();
      first?.resolve();
      first = undefined;
      return Infinity;
    };
    this.#loop = startLoop({
      runtime: this.runtime,
      what: 'connecting to RabbitMQ',
      turnTimeoutMs: OPEN_TIMEOUT_MS,
      turn,
      // Later failures show as heartbeats that do not come back, which the link reports.
      report: (error) => {
        this.#alarm = undefined;
        if (isRefusal(error)) events.refused?.(error);
        if (first !== undefined) void this.#loop?.stop(0);
        first?.reject(error);
      },
    });
    return started;
  }

  /** Opens both connections, and resolves with the channel that publishes. They end with `lost`, and the reverse. */
  async #connect(
    subjects: readonly string[],
    events: BusEvents,
    lost: AbortController,
    { signal }: Turn,
  ): Promise<AmqpChannel> {
    const lose = (): void => {
      lost.abort();
    };
    const open = async (): Promise<AmqpChannel> => {
      const connection = await this.connect();
      connection.on('error', () => undefined); // `close` follows
      // With the option `recovery`, amqplib tells of a lost connection with `disconnect`, and only a channel leads to the socket.
      for (const event of ['close', 'disconnect']) connection.on(event, lose);
      let socket = socketOf(connection);
      connection.on('blocked', (reason?: unknown) => (this.#alarm = alarmOf(String(reason))));
      onAbort(lost.signal, () => {
        this.#ended = Promise.all([this.#ended, this.#end(connection, socket)]).then(() => undefined);
      });
      const channel = await connection.createChannel();
      socket ??= socketOf(channel);
      // The server ends a channel on which it refuses something.
      channel.on('error', (error?: unknown) => {
        if (isRefusal(error)) events.refused?.(error);
        lose();
      });
      return channel;
    };
    const both = async (): Promise<AmqpChannel> => {
      const consumer = await open();
      await consumer.assertExchange(EXCHANGE, 'direct', { durable: false });
      const { queue } = await consumer.assertQueue('', { exclusive: true, durable: false });
      for (const subject of subjects) await consumer.bindQueue(queue, EXCHANGE, subject);
      await consumer.consume(
        queue,
        (message) => {
          this.#alarm = undefined;
          // The server cancelled the consumer, as when somebody deletes the queue.
          if (message === null) lose();
          else if (!lost.signal.aborted) events.message(message.content);
        },
        { noAck: true },
      );
      return open();
    };
    try {
      const publisher = await abortable(both(), signal);
      lost.signal.throwIfAborted();
      return publisher;
    } catch (error) {
      lose();
      throw error;
    }
  }

  publish(subject: string, message: Uint8Array): void {
    try {
      const bytes = Buffer.from(message.buffer, message.byteOffset, message.length);
      this.#open?.publisher.publish(EXCHANGE, subject, bytes);
    } catch {
      // The channel has ended, and `close` of its connection has not arrived yet.
    }
  }

  problem(): Error | undefined {
    return this.#alarm;
  }

  reconnect(): void {
    this.#open?.lost.abort();
  }

  async close(): Promise<void> {
    await this.#loop?.stop(0);
    this.#open?.lost.abort();
    await this.#ended;
  }

  async #end(connection: AmqpConnection, socket: Socket | undefined): Promise<void> {
    if (await settleWithin(this.runtime, GOODBYE_MS, connection.close())) return;
    // amqplib has no public way to drop a connection. An error of its socket also stops its heartbeats.
    socket?.destroy(new Error('RabbitMQ does not answer'));
  }
}

interface Socket {
  destroy(error: Error): void;
}

function socketOf(model: object): Socket | undefined {
  return (model as { connection?: { stream?: Socket } }).connection?.stream;
}

function alarmOf(reason: string): TransportError {
  const message = `RabbitMQ has an alarm (${reason}), and takes no messages until it ends; give the server more memory or disk`;
  return new TransportError('BROKER_UNUSABLE', message, { definite: false });
}
