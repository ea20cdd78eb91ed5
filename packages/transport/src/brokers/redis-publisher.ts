// A replica takes PUBLISH without an error, and passes the message only to its own subscribers. So after a planned failover,
// nodes on the new primary would get nothing from those on the old one. Subscribers may stay: a replica gets all messages.
import { systemRuntime } from '@quorate/runtime';
import { type Redis, type RedisConnection, RedisError } from '@quorate/runtime/internal/redis';

const CHECK_MS = 2_500;

/** The connection on which a bus publishes. It moves from a replica to the primary once the client's address leads there. */
export class RedisPublisher {
  readonly #redis: Redis;
  #connection: RedisConnection;
  /** The second connection of a move: first the new one, then the old one. */
  #spare: RedisConnection | undefined;
  #checkAtMs: number;
  #isClosed = false;

  constructor(redis: Redis) {
    this.#redis = redis;
    this.#connection = redis.connection();
    // A cluster passes each message to all nodes.
    this.#checkAtMs = redis.isCluster ? Infinity : systemRuntime.monotonic() + CHECK_MS;
  }

  get connection(): RedisConnection {
    return this.#connection;
  }

  /** Settles when the server has answered or the message is lost. Never rejects. */
  publish(channel: string, message: Uint8Array): Promise<unknown> {
    if (systemRuntime.monotonic() >= this.#checkAtMs) void this.#followPrimary();
    return this.#connection.command(['publish', channel, message]).catch(() => undefined);
  }

  close(): void {
    this.#isClosed = true;
    this.#connection.close();
    this.#spare?.close();
  }

  async #followPrimary(): Promise<void> {
    this.#checkAtMs = Infinity;
    try {
      const [role, , , link] = (await this.#connection.command(['role'])) as unknown[];
      if (role === 'slave' && link === 'connected' && !this.#isClosed) await this.#tryNewConnection();
    } catch (error) {
      // The server lacks the command, or the user may not send it.
      if (!(error instanceof RedisError)) return;
    }
    this.#checkAtMs = systemRuntime.monotonic() + CHECK_MS;
  }

  async #tryNewConnection(): Promise<void> {
    const candidate = (this.#spare = this.#redis.connection());
    const [role] = (await candidate.command(['role']).catch(() => [])) as unknown[];
    if (role === 'master') {
      [this.#connection, this.#spare] = [candidate, this.#connection];
      // Its answer follows those of the messages in flight.
      await this.#spare.command(['role']).catch(() => undefined);
    }
    this.#spare.close();
  }
}
