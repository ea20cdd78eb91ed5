import type { Driver } from './driver.js';
import { RedisError } from './error.js';

/** Follows the connection of the user's client. */
export class Reachability {
  /**
   * The number of connections that the client has lost. The client repeats unanswered commands, so a command may have run twice
   * if this changed during its call.
   */
  losses = 0;
  /** Set while the client fails to connect. */
  #failure: RedisError | undefined;
  readonly #waiting = new Set<(error: Error) => void>();

  constructor(driver: Driver) {
    let wasReady = driver.status() === 'ready';
    driver.watch({
      ready: () => {
        wasReady = true;
        this.#failure = undefined;
      },
      closed: (cause) => {
        this.losses++;
        // node-redis also emits errors on a connection that stays, as when the PING of its `pingInterval` is refused.
        if (driver.status() === 'ready') return;
        // The first close ends a connection, and each later one an attempt to connect again.
        if (!wasReady && !driver.isCluster) this.#fail(driver.address, cause ?? undefined);
        wasReady = false;
      },
    });
  }

  /**
   * Makes a call, or rejects as soon as it is clear that the server cannot be reached. The client by itself would keep the
   * command until it is connected again.
   */
  ifReachable<T>(call: () => Promise<T>): Promise<T> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      this.#waiting.add(reject);
      void call()
        .then(resolve, reject)
        .then(() => this.#waiting.delete(reject));
    });
  }

  #fail(address: string, cause: unknown): void {
    this.#failure ??= new RedisError('REDIS_UNREACHABLE', `cannot connect to Redis at ${address}`, { cause });
    for (const reject of this.#waiting) reject(this.#failure);
    this.#waiting.clear();
  }
}
