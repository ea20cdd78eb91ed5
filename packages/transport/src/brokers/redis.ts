/**
 * Links over Redis or Valkey, by publish and subscribe.
 *
 * @packageDocumentation
 */
import type { Bus, BusEvents } from '@quorate/transport';

/** The methods of an `ioredis` client (5 or 6) that the bus calls. */
export interface PubSubRedis {
  readonly status: string;
  duplicate(): PubSubRedis;
  publish(channel: string, message: Buffer): Promise<unknown>;
  subscribe(...channels: string[]): Promise<unknown>;
  disconnect(): void;
  on(event: string, listener: (...args: never[]) => void): unknown;
}

/** Redis accepts 512 MB; half of that leaves room for the command. */
const MAX_BYTES = 2 ** 28;

/**
 * Redis as the medium of `createBrokerLink`. Publishes over `redis`, and opens one connection of its own like it, because a
 * subscribed connection can do nothing else. Redis ends the connection of a subscriber that is too far behind
 * (`client-output-buffer-limit pubsub`), which ends its sessions.
 */
export function redisBus(redis: PubSubRedis): Bus {
  return new RedisBus(redis);
}

class RedisBus implements Bus {
  readonly echoes = true;
  readonly maxBytes = MAX_BYTES;
  #subscriber: PubSubRedis | undefined;

  constructor(readonly redis: PubSubRedis) {}

  async start(subjects: readonly string[], events: BusEvents): Promise<void> {
    const subscriber = this.redis.duplicate();
    this.#subscriber = subscriber;
    // Without a listener ioredis prints each failed attempt to connect.
    subscriber.on('error', () => undefined);
    subscriber.on('messageBuffer', (_channel: Buffer, message: Buffer) => {
      events.message(message);
    });
    await subscriber.subscribe(...subjects);
    subscriber.on('close', () => {
      events.down();
    });
    subscriber.on('ready', () => {
      subscriber.subscribe(...subjects).then(
        () => {
          events.up();
        },
        () => undefined, // the connection is lost again
      );
    });
  }

  publish(subject: string, message: Uint8Array): void {
    // Otherwise the client would keep it until Redis is back.
    if (this.redis.status !== 'ready') return;
    this.redis
      .publish(subject, Buffer.from(message.buffer, message.byteOffset, message.length))
      .catch(() => undefined);
  }

  close(): Promise<void> {
    this.#subscriber?.disconnect();
    return Promise.resolve();
  }
}
