import type { Broker, ReceivedMessage } from '@quorate/brokers';
import type { Message } from '@quorate/outbox';
import { abortable, deadline, deferred, randomId, retry, systemRuntime } from '@quorate/runtime';
import { strict as assert } from 'node:assert';

/** A broker's server under check. */
export interface ConformancePlace {
  /**
   * A broker as another process would make it: it shares nothing with the others but the server. With `differs`, give it
   * other options than the rest, such as twice their `leaseMs`, as in a deployment.
   */
  readonly open: (options?: { readonly differs?: boolean }) => Broker | Promise<Broker>;
  /**
   * Stops the server as a power failure would. Without it the checks of restarts are left out, which is right only for a
   * broker that has no server.
   */
  readonly kill?: () => Promise<void>;
  /** Starts the server again, with its data. */
  readonly restart?: () => Promise<void>;
  /** Kills one server of a cluster for good, at best the leader. Needed with the option `cluster` of the kit. */
  readonly loseServer?: () => Promise<void>;
  /** Cuts every connection to the server, as a network does. Without it that check is left out. */
  readonly cut?: () => void;
  /** Called after the check, when all brokers are closed. */
  readonly close?: () => Promise<void>;
}

/** One thing that every broker must do. */
export interface Check {
  readonly name: string;
  readonly fault?: 'cut' | 'kill' | 'cluster' | 'full';
  readonly run: (context: Context) => Promise<void>;
}

/** The names and helpers of one check. */
export class Context {
  readonly topic = `order.placed-${randomId(systemRuntime).slice(0, 8)}`;
  readonly group = `mailer-${randomId(systemRuntime).slice(0, 8)}`;
  readonly #brokers: Broker[] = [];
  #count = 0;

  constructor(
    readonly place: ConformancePlace,
    readonly timeoutMs: number,
  ) {}

  async open(options?: { readonly differs?: boolean }): Promise<Broker> {
    const broker = await this.place.open(options);
    this.#brokers.push(broker);
    return broker;
  }

  message(key: string, payload: unknown, more: Partial<Message> = {}): Message {
    return {
      id: `${this.topic}:${++this.#count}`,
      topic: this.topic,
      key,
      payload,
      headers: {},
      createdAt: systemRuntime.now(),
      attempts: 0,
      partition: 0,
      seq: this.#count,
      ...more,
    };
  }

  /** Publishes as a relay does: until the broker has taken each message. */
  async publish(broker: Broker, ...messages: readonly Message[]): Promise<void> {
    let left = messages;
    await retry(
      systemRuntime,
      async () => {
        const outcomes = await broker.publish(left, new AbortController().signal);
        assert.equal(outcomes.length, left.length, 'publish must return one outcome per message');
        left = left.filter((_, index) => outcomes[index] !== 'published');
        assert.deepEqual(left, [], `${left.length} messages were not published`);
      },
      { attempts: Number.POSITIVE_INFINITY, minMs: 20, maxMs: 200 },
    );
  }

  async within<T>(what: string, promise: Promise<T>): Promise<T> {
    using limit = deadline(systemRuntime, this.timeoutMs, { what });
    return await abortable(promise, limit.signal);
  }

  async end(): Promise<void> {
    await Promise.all(this.#brokers.map((broker) => broker.close({ drainMs: 0 })));
  }
}

/** Collects what a handler gets, and lets a check wait for it. */
export class Inbox {
  readonly messages: ReceivedMessage[] = [];
  #changed = deferred();

  readonly add = (message: ReceivedMessage): void => {
    this.messages.push(message);
    this.#changed.resolve();
  };

  payloads(): unknown[] {
    return this.messages.map(({ payload }) => payload);
  }

  async until(context: Context, done: () => boolean, what: string): Promise<void> {
    const wait = async (): Promise<void> => {
      while (!done()) {
        this.#changed = deferred();
        await this.#changed.promise;
      }
    };
    await context.within(`${what} (got ${JSON.stringify(this.payloads()).slice(0, 300)})`, wait());
  }

  /** Waits until as many different messages are there. Copies do not count. */
  count(context: Context, count: number): Promise<void> {
    const ids = (): number => new Set(this.messages.map(({ id }) => id)).size;
    return this.until(context, () => ids() >= count, `${count} messages`);
  }
}

/** Delays between attempts that a check need not wait for. */
export const QUICK = { minMs: 1, maxMs: 10 } as const;

/** Options that report no errors. */
export const QUIET = { onError: () => undefined } as const;

/** The numbers from 0 to just below `count`. */
export const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** The payloads of a key, without copies. */
export const firstsOf = (inbox: Inbox, key: string): unknown[] => [
  ...new Set(inbox.messages.filter((message) => message.key === key).map(({ payload }) => payload)),
];

/** Repeats an assertion until it holds. */
export async function eventually(context: Context, check: () => Promise<void>): Promise<void> {
  await retry(systemRuntime, check, { attempts: Math.ceil(context.timeoutMs / 50), minMs: 50, maxMs: 100 });
}
