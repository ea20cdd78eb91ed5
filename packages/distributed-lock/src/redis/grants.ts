import type { ClaimWatch } from '@quorate/distributed-lock';
import { errorReporter, type ErrorReporter, randomId, type Runtime } from '@quorate/runtime';
import { type Redis, RedisError, type RedisSubscription } from '@quorate/runtime/internal/redis';

/** Receives the announced grant of one claim. */
export interface GrantListener {
  /** The backend that made the claim. */
  readonly user: object;
  readonly watch: ClaimWatch;
  /** The lease that was asked for. Without it an announced grant only makes the claim ask again. */
  readonly leaseMs: number | undefined;
}

/**
 * Receives the grants that servers announce to waiting claims of this process. All backends of one client share a
 * channel, and the connection that listens to it, which is opened when the first claim waits.
 *
 * The channel is not a sharded one: that would take a connection to each shard, and Redis 7. Announcements are lost while
 * the connection is down; after that all waiting claims ask again.
 */
export class GrantChannel {
  static readonly #channels = new WeakMap<object, GrantChannel>();

  readonly #name: string;
  readonly #client: object;
  readonly #redis: Redis;
  readonly #listeners = new Map<string, GrantListener>();
  /** That of the locks whose claim has waited last. */
  #report: ErrorReporter;
  #users = 0;
  #subscription: RedisSubscription | undefined;

  private constructor(client: object, redis: Redis, runtime: Runtime) {
    this.#client = client;
    this.#redis = redis;
    this.#name = `quorate:lock:inbox:${randomId(runtime)}`;
    this.#report = errorReporter(runtime, {});
  }

  /** The channel of a client. Each `join` takes a {@link GrantChannel.leave}. */
  static join(client: object, redis: Redis, runtime: Runtime): GrantChannel {
    const channel = GrantChannel.#channels.get(client) ?? new GrantChannel(client, redis, runtime);
    GrantChannel.#channels.set(client, channel);
    channel.#users++;
    return channel;
  }

  leave(user: object): void {
    for (const [owner, listener] of this.#listeners)
      if (listener.user === user) this.#listeners.delete(owner);
    if (--this.#users > 0) return;
    GrantChannel.#channels.delete(this.#client);
    this.#unsubscribe();
  }

  /**
   * Registers a claim that is about to be sent, because its grant may be announced before the answer arrives. Returns the
   * name of the channel, or an empty string while nobody listens to it.
   */
  expect(owner: string, listener: GrantListener): string {
    if (this.#subscription === undefined) return '';
    this.#listeners.set(owner, listener);
    return this.#name;
  }

  /** Whether a claim is known to wait. */
  isWaiting(owner: string): boolean {
    return this.#listeners.has(owner);
  }

  /** Listens for the grant of a claim that waits. */
  listen(owner: string, listener: GrantListener, report?: ErrorReporter): void {
    this.#report = report ?? this.#report;
    const wasExpected = this.#listeners.has(owner);
    this.#listeners.set(owner, listener);
    if (this.#subscription === undefined && this.#users > 0) this.#subscription = this.#subscribe();
    // The server does not know the channel of this claim yet.
    else if (!wasExpected && this.#subscription?.isUp === true) listener.watch.changed();
  }

  /** Returns whether the claim was known to wait. */
  forget(owner: string): boolean {
    return this.#listeners.delete(owner);
  }

  #subscribe(): RedisSubscription {
    return this.#redis.subscribe([this.#name], {
      message: (channel, message) => {
        if (channel === this.#name) this.#announce(message);
      },
      up: () => {
        for (const { watch } of [...this.#listeners.values()]) watch.changed();
      },
      // Waiting claims poll meanwhile.
      down: (error) => {
        // A user without the right to the channel would wait longer than needed, and never know why.
        if (!(error instanceof RedisError))
          this.#report(error, `locks are handed over slowly: subscribing to ${this.#name} failed`);
        // The next claim that waits subscribes again.
        if (this.#listeners.size === 0) this.#unsubscribe();
      },
    });
  }

  #unsubscribe(): void {
    this.#subscription?.close();
    this.#subscription = undefined;
  }

  /**
   * Passes an announcement on. Anybody may publish: a message that is not from our scripts only makes the claim ask.
   */
  #announce(message: string): void {
    const [owner = '', fenceText, validText] = message.split('\n');
    const listener = this.#listeners.get(owner);
    if (listener === undefined) return;
    const fence = Number(fenceText);
    const validMs = Math.min(Number(validText), listener.leaseMs ?? 0);
    const isGrant = Number.isSafeInteger(fence) && validMs > 0;
    listener.watch.changed(isGrant ? { state: 'granted', fence, validMs } : undefined);
  }
}
