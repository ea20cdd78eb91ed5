import { asError, type Backoff, backoff, describeError, type Runtime } from '@quorate/runtime';
import { type Call, RedisCommands } from './commands.js';
import type { Driver, Line } from './driver.js';
import { RedisError } from './error.js';
import { explainRefusal, isReplicaRefusal, observeErrors } from './refusals.js';

const FAILOVER_ADVICE = 'the connection is replaced; if this continues, make the address lead to the primary';
/** A refusal after so long without one belongs to another failover, whose backoff starts again. */
const CALM_MS = 30_000;

/**
 * A connection like the user's, for blocking reads and for commands that must never be sent twice. It opens with the first
 * command. When it is lost, or a call misses its deadline or is aborted, it is dropped: all calls in flight reject, and the next
 * one opens a new connection. So a blocking read is ended by its signal, or by `close`.
 *
 * It is also dropped when the server refuses a command as a replica, because only a new connection follows a failover.
 */
export class RedisConnection extends RedisCommands {
  readonly #driver: Driver;
  readonly #runtime: Runtime;
  readonly #backoff: Backoff;
  /** Until then a connection to a replica is kept, and its writes are refused. */
  #keepUntilMs = -Infinity;
  #current: Dialled | undefined;
  #isClosed = false;

  constructor(driver: Driver, runtime: Runtime, timeoutMs: number) {
    super(runtime, timeoutMs);
    this.#driver = driver;
    this.#runtime = runtime;
    this.#backoff = backoff(runtime, { minMs: 100, maxMs: 2_000 });
  }

  /** Drops the connection at once. Calls in flight and later ones reject with `REDIS_CLOSED`. */
  close(): void {
    this.#isClosed = true;
    this.#current?.end(this.#closed());
  }

  protected begin(): Call {
    if (this.#isClosed) throw this.#closed();
    if (this.#current === undefined || this.#current.hasEnded)
      this.#current = new Dialled(this.#driver, this.#leaveReplica);
    return this.#current;
  }

  readonly #leaveReplica = (dialled: Dialled, cause: unknown): void => {
    const nowMs = this.#runtime.monotonic();
    if (dialled.hasEnded || nowMs < this.#keepUntilMs) return;
    if (nowMs > this.#keepUntilMs + CALM_MS) this.#backoff.reset();
    this.#keepUntilMs = nowMs + this.#backoff.nextMs();
    const message = `the connection to Redis at ${this.#driver.address} was dropped: ${describeError(cause)}`;
    dialled.end(new RedisError('REDIS_UNREACHABLE', message, { cause }));
  };

  #closed(): RedisError {
    return new RedisError('REDIS_CLOSED', `the connection to Redis at ${this.#driver.address} was closed`);
  }
}

/** One connection. It rejects its own calls when it ends, because not every client does. */
class Dialled implements Call {
  hasEnded = false;
  readonly #address: string;
  readonly #line: Line;
  readonly #inFlight = new Set<(error: Error) => void>();

  readonly sender: Call['sender'];

  constructor(driver: Driver, foundReplica: (dialled: Dialled, refusal: unknown) => void) {
    const tracked: Call['sender'] = {
      send: (command, bytes) => this.#track(this.#line.send(command, bytes)),
      batch: (commands, atomic) => this.#track(this.#line.batch(commands, atomic)),
    };
    this.sender = observeErrors(tracked, (error) => {
      if (error instanceof RedisError) return;
      explainRefusal(error, FAILOVER_ADVICE);
      if (isReplicaRefusal(error)) foundReplica(this, error);
    });
    this.#address = driver.address;
    this.#line = driver.dial((cause) => {
      const why = cause === undefined ? '' : `: ${describeError(explainRefusal(cause, FAILOVER_ADVICE))}`;
      this.end(
        new RedisError('REDIS_UNREACHABLE', `no connection to Redis at ${this.#address}${why}`, { cause }),
      );
    });
  }

  silent(timeoutMs: number): Error {
    return new RedisError(
      'REDIS_SILENT',
      `Redis at ${this.#address} did not answer within ${String(timeoutMs)} ms; the connection is replaced`,
    );
  }

  abandoned(): void {
    this.end(
      new RedisError(
        'REDIS_UNREACHABLE',
        `the connection to Redis at ${this.#address} was dropped, because another call on it was given up`,
      ),
    );
  }

  end(error: Error): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    for (const reject of this.#inFlight) reject(error);
    this.#inFlight.clear();
    this.#line.drop();
  }

  #track<T>(answer: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#inFlight.add(reject);
      answer.then(
        (value) => {
          this.#inFlight.delete(reject);
          resolve(value);
        },
        (error: unknown) => {
          // `end` follows, with the reason.
          if (this.#line.isGone()) return;
          this.#inFlight.delete(reject);
          reject(asError(error));
        },
      );
    });
  }
}
