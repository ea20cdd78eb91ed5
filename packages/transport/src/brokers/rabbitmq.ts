/**
 * Links over RabbitMQ.
 *
 * @packageDocumentation
 */
import { deferred, retry, type Runtime, systemRuntime } from '@quorate/runtime';
import type { Bus, BusEvents } from '@quorate/transport';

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

/**
 * RabbitMQ as the medium of `createBrokerLink`. `connect` opens a connection, such as
 * `() => connect(url, { noDelay: true })` of `amqplib`; without `noDelay`, some messages wait for 40 ms. The
 * bus opens two, because RabbitMQ stops reading from a connection that publishes when it runs out of memory, and opens
 * them again when they are lost. Each node has a queue of its own, which goes with its connection.
 */
export function rabbitmqBus(connect: () => Promise<AmqpConnection>, options: RabbitmqBusOptions = {}): Bus {
  return new RabbitmqBus(connect, options.runtime ?? systemRuntime);
}

class RabbitmqBus implements Bus {
  readonly echoes = true;
  readonly maxBytes = MAX_BYTES;
  readonly #closing = new AbortController();
  #connections: readonly AmqpConnection[] = [];
  #publisher: AmqpChannel | undefined;

  constructor(
    readonly connect: () => Promise<AmqpConnection>,
    readonly runtime: Runtime,
  ) {}

  async start(subjects: readonly string[], events: BusEvents): Promise<void> {
    const first = await this.#open(subjects, events);
    void this.#keepOpen(first.lost, subjects, events);
  }

  async #keepOpen(lost: Promise<void>, subjects: readonly string[], events: BusEvents): Promise<void> {
    const { signal } = this.#closing;
    for (;;) {
      await lost;
      if (signal.aborted) return;
      this.#publisher = undefined;
      events.down();
      await this.#end();
      try {
        const next = await retry(this.runtime, () => this.#open(subjects, events), {
          attempts: Infinity,
          signal,
        });
        ({ lost } = next);
      } catch {
        return; // closed meanwhile
      }
      events.up();
    }
  }

  /** `lost` resolves when one of the connections ends. */
  async #open(subjects: readonly string[], events: BusEvents): Promise<{ readonly lost: Promise<void> }> {
    const lost = deferred();
    const open = async (): Promise<AmqpChannel> => {
      const connection = await this.connect();
      this.#connections = [...this.#connections, connection];
      connection.on('error', () => undefined); // `close` follows
      connection.on('close', () => {
        lost.resolve();
      });
      this.#closing.signal.throwIfAborted();
      const channel = await connection.createChannel();
      // The server ends a channel on which it refuses something.
      channel.on('error', () => {
        lost.resolve();
      });
      return channel;
    };
    try {
      const consumer = await open();
      await consumer.assertExchange(EXCHANGE, 'direct', { durable: false });
      const { queue } = await consumer.assertQueue('', { exclusive: true, durable: false });
      for (const subject of subjects) await consumer.bindQueue(queue, EXCHANGE, subject);
      await consumer.consume(
        queue,
        (message) => {
          // The server cancelled the consumer, as when somebody deletes the queue.
          if (message === null) lost.resolve();
          else events.message(message.content);
        },
        { noAck: true },
      );
      this.#publisher = await open();
    } catch (error) {
      await this.#end();
      throw error;
    }
    return { lost: lost.promise };
  }

  publish(subject: string, message: Uint8Array): void {
    try {
      this.#publisher?.publish(
        EXCHANGE,
        subject,
        Buffer.from(message.buffer, message.byteOffset, message.length),
      );
    } catch {
      // The channel has ended, and `close` of its connection has not arrived yet.
    }
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#end();
  }

  async #end(): Promise<void> {
    const connections = this.#connections;
    this.#connections = [];
    await Promise.all(connections.map((connection) => connection.close().catch(() => undefined)));
  }
}
