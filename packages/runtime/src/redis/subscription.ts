import { abortable, asError, backoff, describeError, type Runtime, sleep } from '@quorate/runtime';
import { answerWithin, deadlinesOf } from './commands.js';
import type { Driver, SubscriberEvents } from './driver.js';
import { RedisError } from './error.js';

/** Receives the events of a subscription. None of them may throw. */
export interface SubscriptionEvents<Message> {
  message(channel: string, message: Message): void;
  /** The channels are subscribed, for the first time or again. Earlier messages may have been missed. */
  up?(): void;
  /**
   * The connection ended or went silent, or an attempt to subscribe failed; another attempt follows. The error is a `RedisError`,
   * unless the server refused the channels.
   */
  down?(error: Error): void;
}

/** Options of a subscription. */
export interface SubscriptionOptions {
  /**
   * The pause between pings, and the time for each answer, in milliseconds. Silence is noticed within twice this time.
   * @defaultValue 2_500
   */
  readonly heartbeatMs?: number | undefined;
}

/** Channels on a connection of our own, which is replaced when it ends or goes silent. */
export class RedisSubscription {
  readonly #driver: Driver;
  readonly #runtime: Runtime;
  readonly #channels: readonly string[];
  readonly #events: SubscriptionEvents<never>;
  readonly #settings: { readonly bytes: boolean; readonly heartbeatMs: number; readonly timeoutMs: number };
  readonly #closed = new AbortController();
  #drop: (() => void) | undefined;
  #isUp = false;

  constructor(
    driver: Driver,
    runtime: Runtime,
    channels: readonly string[],
    events: SubscriptionEvents<never>,
    settings: { readonly bytes: boolean; readonly heartbeatMs: number; readonly timeoutMs: number },
  ) {
    this.#driver = driver;
    this.#runtime = runtime;
    this.#channels = channels;
    this.#events = events;
    this.#settings = settings;
    void this.#run();
  }

  /** Whether the channels are subscribed, as far as we know. */
  get isUp(): boolean {
    return this.#isUp;
  }

  /** Drops the connection at once. No event follows. */
  close(): void {
    this.#closed.abort();
    this.#drop?.();
  }

  async #run(): Promise<void> {
    const { signal } = this.#closed;
    const pauses = backoff(this.#runtime, { minMs: 50, maxMs: 2_000 });
    while (!signal.aborted) {
      const error = await this.#listen(() => {
        pauses.reset();
      }).catch(asError);
      if (this.#closed.signal.aborted) return;
      this.#events.down?.(error);
      await sleep(this.#runtime, pauses.nextMs(), { signal, keepAlive: false }).catch(() => undefined);
    }
  }

  /** Listens on one connection, and rejects with the reason of its end. */
  async #listen(subscribed: () => void): Promise<never> {
    const { bytes, heartbeatMs, timeoutMs } = this.#settings;
    const { address } = this.#driver;
    const ended = new AbortController();
    const { signal } = ended;
    const unreachable = (cause: unknown): RedisError => {
      const why = cause === undefined ? '' : `: ${describeError(cause)}`;
      return new RedisError('REDIS_UNREACHABLE', `no connection to Redis at ${address}${why}`, { cause });
    };
    let messages = 0;
    const events: SubscriberEvents = {
      message: (channel, message) => {
        messages++;
        if (!signal.aborted) this.#events.message(channel, message as never);
      },
      ended(cause) {
        ended.abort(unreachable(cause));
      },
    };
    const line = this.#driver.dialSubscriber(events, bytes, this.#runtime.random());
    const answerOf = (answer: Promise<unknown>, ms: number): Promise<unknown> =>
      answerWithin(deadlinesOf(this.#runtime), abortable(answer, signal), ms, () => {
        const what = `Redis at ${address} did not answer a subscriber within ${String(ms)} ms`;
        return new RedisError('REDIS_SILENT', `${what}; the connection is replaced`);
      });
    const drop = (): void => {
      this.#drop = undefined;
      this.#isUp = false;
      ended.abort();
      line.drop();
    };
    this.#drop = drop;
    try {
      const connected = line.connect().catch((cause: unknown) => Promise.reject(unreachable(cause)));
      await answerOf(connected, timeoutMs);
      await answerOf(line.subscribe(this.#channels), timeoutMs);
      signal.throwIfAborted();
      this.#isUp = true;
      subscribed();
      this.#events.up?.();
      for (;;) {
        await sleep(this.#runtime, heartbeatMs, { signal, keepAlive: false });
        const before = messages;
        // A refusal is an answer too. So are messages, behind which the answer may be queued.
        const answer = line.ping?.().catch(() => undefined) ?? Promise.resolve();
        await answerOf(answer, heartbeatMs).catch((error: unknown) => {
          if (messages === before) throw error;
        });
      }
    } finally {
      if (this.#drop === drop) drop();
    }
  }
}
