import {
  abortable,
  type BackoffOptions,
  choiceOption,
  deadline,
  type Deferred,
  deferred,
  describeError,
  errorReporter,
  type ErrorReporter,
  type ErrorReportOptions,
  functionOption,
  type Health,
  identifierOption,
  integerOption,
  linkSignals,
  optionNames,
  randomId,
  retry,
  type Runtime,
  sleep,
  withSpan,
} from '@quorate/runtime';
import {
  backoffDelayMs,
  backoffOptions,
  CLOSE_GRACE_MS,
  describeValue,
  drainOption,
  FairShare,
  HealthTracker,
  type Slot,
  worstHealth,
} from '@quorate/runtime/internal';
import type { TopicMessage, Topics } from '../message.js';
import { type ParsedPayload, parsePayload } from '../payload-json.js';
import { type PayloadSchema, readPayload } from '../payload-schema.js';
import { processSpan } from '../spans.js';
import type { BrokerDriver, BrokerRecord, Delivery, DriverConsumer } from './contract.js';
import { AttemptCounts } from './attempt-counts.js';
import { deadLetterPublisher } from './dead-letter.js';
import { BrokerError, UnusableMessageError } from './errors.js';

/** A message that a consumer has received: comparing its `topic` tells what its `payload` is. */
export type ReceivedMessage<T extends object = Topics> = {
  [K in keyof T & string]: Omit<TopicMessage<K, T[K]>, 'partition' | 'seq'>;
}[keyof T & string];

/**
 * Handles one message, which is acknowledged when this resolves. `signal` aborts when the broker may have given the
 * message to somebody else, and when the subscription closes and its time to drain is over.
 */
export type ConsumerHandler<T extends object = Topics> = (
  message: ReceivedMessage<T>,
  signal: AbortSignal,
) => unknown;

/** Options of a subscription. */
export interface SubscribeOptions<T extends object = Topics> extends ErrorReportOptions {
  /**
   * The most handlers that run at a time. One that takes longer than a second frees its slot, and a free slot goes to
   * the topic with the fewest handlers.
   * @defaultValue 16
   */
  readonly concurrency?: number;
  /**
   * `key`: messages of a key are handled one after the other in the order in which they were published, and one process of
   * the group receives while the others stand by; on Kafka they share the partitions. `none`:
   * all processes share the work, in no order.
   * @defaultValue 'key'
   */
  readonly orderBy?: 'key' | 'none';
  /**
   * How often and how soon a message is tried again. Attempts are counted by each process anew.
   * @defaultValue 10 attempts, with full jitter below a bound that grows from 100 ms to 30 s
   */
  readonly retry?: BackoffOptions & { readonly attempts?: number };
  /**
   * The topic for messages that were given up. Read it with a subscription of its own. A letter that is too large for
   * the broker comes in parts, with the header `dead-letter-part`.
   * @defaultValue the group's name, followed by `.dead`
   */
  readonly deadLetter?: string;
  /**
   * The most messages that are held and not acknowledged, those included that wait for their key or for another attempt.
   * @defaultValue 16 times `concurrency`
   */
  readonly maxInFlight?: number;
  /** Checks payloads before a handler sees them. What does not fit becomes a dead letter at once. */
  readonly schemas?: { readonly [K in keyof T & string]?: PayloadSchema<T[K]> };
}

/** A group's membership. */
export interface Subscription extends AsyncDisposable {
  /** Messages that this member holds and has not acknowledged. */
  readonly inFlight: number;
  /** Whether it reaches the broker. A member that stands by is `working`; handlers that fail do not count. */
  readonly health: () => Health;
  /**
   * Takes no more, lets the handlers under way end, aborts their signals after `drainMs` milliseconds (default 5_000), and
   * gives the rest back, so that another member goes on at once. Waits at most a second longer for a silent server.
   * Never rejects. Idempotent.
   */
  readonly close: (options?: { readonly drainMs?: number | undefined }) => Promise<void>;
}

/** Options with every default in place. */
export interface SubscribeSettings {
  readonly group: string;
  readonly handler: (message: never, signal: AbortSignal) => unknown;
  readonly concurrency: number;
  readonly ordered: boolean;
  readonly maxInFlight: number;
  readonly attempts: number;
  readonly growth: BackoffOptions;
  readonly deadLetter: string;
  readonly schemas: Readonly<Record<string, PayloadSchema | undefined>>;
  readonly reporting: ErrorReportOptions;
}

/** Headers of a dead letter are short, whatever the error says. */
const REASON_CHARACTERS = 1_000;

/** Checks the options and fills in the defaults. Throws `InvalidOptionError`, which names the option. */
export function subscribeSettings<T extends object>(
  group: string,
  handler: ConsumerHandler<T>,
  options: SubscribeOptions<T>,
): SubscribeSettings {
  optionNames('options', options, {
    concurrency: true,
    orderBy: true,
    retry: true,
    deadLetter: true,
    maxInFlight: true,
    schemas: true,
    onError: true,
    logger: true,
  });
  const concurrency = integerOption('concurrency', options.concurrency ?? 16, { min: 1, max: 10_000 });
  const attempts = options.retry?.attempts ?? 10;
  return {
    group,
    handler: functionOption('handler', handler),
    concurrency,
    ordered: isOrdered(options.orderBy),
    maxInFlight: integerOption('maxInFlight', options.maxInFlight ?? 16 * concurrency, {
      min: 1,
      max: 65_535,
    }),
    attempts:
      attempts === Number.POSITIVE_INFINITY
        ? attempts
        : integerOption('retry.attempts', attempts, { min: 1 }),
    growth: backoffOptions(options.retry, { minMs: 100, maxMs: 30_000 }),
    deadLetter: identifierOption('deadLetter', options.deadLetter ?? `${group}.dead`),
    schemas: options.schemas ?? {},
    reporting: { onError: options.onError, logger: options.logger },
  };
}

/** Whether a group keeps the order of its keys, which is the default. */
export function isOrdered(orderBy: SubscribeOptions['orderBy']): boolean {
  return choiceOption('orderBy', orderBy ?? 'key', ['key', 'none']) === 'key';
}

/** A member of a group: runs the handler for what the driver delivers. */
export class GroupSubscription implements Subscription {
  readonly #driver: BrokerDriver;
  readonly #topics: readonly string[];
  readonly #settings: SubscribeSettings;
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #onClose: () => void;
  readonly #slots: FairShare;
  /** The attempts that wait for a slot, by topic. No list is empty. */
  readonly #waiting = new Map<string, (() => void)[]>();
  readonly #life: HealthTracker;
  readonly #failed = new AttemptCounts();
  /** The end of the last message of each key. */
  readonly #tails = new Map<string, Promise<void>>();
  readonly #underWay = new Set<Promise<void>>();
  /** Aborts when no new attempt may begin. */
  readonly #closing = new AbortController();
  /** Aborts when handlers have to end. */
  readonly #ending = new AbortController();
  /** Shared by all who wait for room: a driver may ask once for each topic. */
  #roomChanged: Deferred<void> | undefined;
  #consumer: DriverConsumer | undefined;
  #closed: Promise<void> | undefined;

  constructor(
    driver: BrokerDriver,
    topics: readonly string[],
    settings: SubscribeSettings,
    runtime: Runtime,
    report: ErrorReporter,
    onClose: () => void,
  ) {
    this.#driver = driver;
    this.#topics = topics;
    this.#settings = settings;
    this.#runtime = runtime;
    const { onError, logger } = settings.reporting;
    this.#report =
      onError === undefined && logger === undefined ? report : errorReporter(runtime, settings.reporting);
    this.#onClose = onClose;
    this.#life = new HealthTracker(runtime);
    this.#slots = new FairShare(runtime, { limit: settings.concurrency }, () => {
      this.#admit();
    });
  }

  get inFlight(): number {
    return this.#underWay.size;
  }

  health(): Health {
    return worstHealth(this.#life.health(), this.#consumer?.health?.());
  }

  async start(): Promise<void> {
    const { group, ordered, maxInFlight } = this.#settings;
    this.#consumer = await this.#driver.consume({
      topics: this.#topics,
      group,
      ordered,
      maxInFlight,
      room: () => this.#room(),
      deliver: (delivery) => {
        this.#accept(delivery);
      },
      failed: (error) => {
        this.#report(
          error,
          `receiving for ${describeValue(group)} from ${this.#driver.name} failed, and goes on`,
        );
      },
    });
  }

  close(options: { readonly drainMs?: number | undefined } = {}): Promise<void> {
    const drainMs = drainOption(options.drainMs);
    this.#closed ??= this.#close(drainMs);
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(drainMs: number): Promise<void> {
    this.#closing.abort(new BrokerError('BROKER_CLOSED', 'the subscription closes'));
    this.#roomChanged?.resolve();
    // They see that it is too late to begin, and give their messages back.
    for (const go of [...this.#waiting.values()].flat()) go();
    this.#waiting.clear();
    this.#life.stopped();
    const impatience = this.#runtime.setTimer(drainMs, () => {
      this.#ending.abort(
        new BrokerError('BROKER_CLOSED', `the subscription closes, and ${drainMs} ms to drain are over`),
      );
    });
    using limit = deadline(this.#runtime, drainMs + CLOSE_GRACE_MS, { what: 'leaving the group' });
    try {
      // The consumer is closed even if it could not be stopped; the close tells what is wrong.
      await abortable(Promise.resolve(this.#consumer?.stop()), limit.signal).catch(() => undefined);
      // A handler that ignores its signal must not hold the close up.
      const ended = deferred();
      if (this.#ending.signal.aborted) ended.resolve();
      this.#ending.signal.addEventListener('abort', () => setImmediate(ended.resolve), { once: true });
      await Promise.race([Promise.all(this.#underWay), ended.promise]);
      await abortable(Promise.resolve(this.#consumer?.close()), limit.signal);
    } catch (error) {
      this.#report(error, `closing a subscription of ${describeValue(this.#settings.group)} failed`);
    } finally {
      impatience.cancel();
      this.#onClose();
    }
  }

  async #room(): Promise<number> {
    while (this.#underWay.size >= this.#settings.maxInFlight && !this.#closing.signal.aborted) {
      this.#roomChanged ??= deferred();
      await this.#roomChanged.promise;
    }
    return Math.max(1, this.#settings.maxInFlight - this.#underWay.size);
  }

  /** Lets a message begin when its predecessor of the same key has ended. */
  #accept(delivery: Delivery): void {
    const { key } = delivery.record;
    const predecessor = this.#settings.ordered ? this.#tails.get(key) : undefined;
    const end = this.#take(delivery, predecessor).finally(() => {
      if (this.#tails.get(key) === end) this.#tails.delete(key);
      this.#underWay.delete(end);
      this.#roomChanged?.resolve();
      this.#roomChanged = undefined;
    });
    this.#underWay.add(end);
    if (this.#settings.ordered) this.#tails.set(key, end);
  }

  /** The life of one message: its turn, its attempts, its acknowledgement. Never rejects. */
  async #take(delivery: Delivery, predecessor: Promise<void> | undefined): Promise<void> {
    await predecessor;
    try {
      await this.#handle(delivery);
      this.#failed.forget(delivery.record);
      await this.#acknowledge(delivery);
    } catch (error) {
      // The broker delivers again what is not acknowledged. After a lost connection or a close that is no failure.
      if (!delivery.signal.aborted && !this.#closing.signal.aborted)
        this.#report(error, `acknowledging message ${describeValue(delivery.record.id)} failed`);
    }
  }

  /** Repeats an acknowledgement that failed: the broker would keep the message for as long as this member lives. */
  async #acknowledge(delivery: Delivery): Promise<void> {
    const { record, signal } = delivery;
    await retry(this.#runtime, () => delivery.acknowledge(), {
      attempts: Number.POSITIVE_INFINITY,
      maxMs: 2_000,
      retryable: () => !signal.aborted && !this.#closing.signal.aborted,
      onRetry: (error) => {
        this.#report(error, `acknowledging message ${describeValue(record.id)} failed, and will be repeated`);
      },
    });
  }

  /** Resolves when the group is done with the message. Rejects after a loss or a close: somebody else will get it. */
  async #handle(delivery: Delivery): Promise<void> {
    const { attempts, growth } = this.#settings;
    for (let attempt = this.#failed.of(delivery.record) + 1; ; attempt++) {
      const failure = await this.#attempt(delivery, attempt);
      if (failure === undefined) return;
      using open = linkSignals(delivery.signal, this.#closing.signal);
      // A handler that was interrupted has not failed.
      open.signal.throwIfAborted();
      const { error } = failure;
      this.#failed.remember(delivery.record, attempt);
      if (attempt >= attempts || error instanceof UnusableMessageError) {
        await this.#bury(delivery, attempt, error, open.signal);
        return;
      }
      this.#report(error, `handling ${describeValue(delivery.record.topic)} failed, and will be repeated`);
      await sleep(this.#runtime, backoffDelayMs(this.#runtime, attempt, growth), { signal: open.signal });
    }
  }

  /** Runs the handler once, as soon as there is a slot for it. */
  async #attempt(
    { record, signal }: Delivery,
    attempt: number,
  ): Promise<{ readonly error: unknown } | undefined> {
    const slot = await this.#slot(record.topic);
    using ending = linkSignals(signal, this.#ending.signal);
    try {
      signal.throwIfAborted();
      this.#closing.signal.throwIfAborted();
      const message = await this.#read(record, attempt);
      await withSpan(
        () => processSpan(record, this.#settings.group),
        () => this.#settings.handler(message as never, ending.signal),
      );
      return undefined;
    } catch (error) {
      return { error };
    } finally {
      slot.leave();
    }
  }

  #slot(topic: string): Slot | Promise<Slot> {
    if (this.#slots.freeFor(topic) > 0 || this.#closing.signal.aborted) return this.#slots.take(topic);
    const slot = deferred<Slot>();
    const waiting = this.#waiting.get(topic) ?? [];
    this.#waiting.set(topic, waiting);
    waiting.push(() => {
      slot.resolve(this.#slots.take(topic));
    });
    return slot.promise;
  }

  #admit(): void {
    for (let topic; (topic = this.#slots.next(this.#waiting.keys())) !== undefined;) {
      const waiting = this.#waiting.get(topic) ?? [];
      waiting.shift()?.();
      if (waiting.length === 0) this.#waiting.delete(topic);
    }
  }

  /** The message as the handler gets it. Throws {@link UnusableMessageError}. */
  async #read(record: BrokerRecord, attempt: number): Promise<object> {
    const { id, topic, key, headers, createdAt } = record;
    let parsed: ParsedPayload;
    try {
      parsed = parsePayload(record.payload);
    } catch (cause) {
      throw new UnusableMessageError(
        'MALFORMED_MESSAGE',
        `the payload is not JSON: ${describeError(cause)}`,
        {
          cause,
        },
      );
    }
    if (id === '') throw new UnusableMessageError('MALFORMED_MESSAGE', 'the message has no id');
    const schema = Object.hasOwn(this.#settings.schemas, topic) ? this.#settings.schemas[topic] : undefined;
    const checked = schema && (await readPayload(schema, parsed.payload));
    if (checked?.problem !== undefined)
      throw new UnusableMessageError(
        'SCHEMA_VIOLATION',
        `the payload does not fit its schema: ${checked.problem}`,
      );
    return {
      id,
      topic,
      key,
      headers,
      createdAt,
      ...parsed,
      ...(checked && { payload: checked.value }),
      attempts: attempt - 1,
    };
  }

  /** Publishes a message to the dead letters, however long the broker is away. */
  async #bury(delivery: Delivery, attempts: number, error: unknown, signal: AbortSignal): Promise<void> {
    const { record } = delivery;
    const { group, deadLetter } = this.#settings;
    const reason = describeError(error).slice(0, REASON_CHARACTERS);
    const headers = {
      'dead-letter-topic': record.topic,
      'dead-letter-group': group,
      'dead-letter-attempts': String(attempts),
      'dead-letter-reason': reason,
    };
    const id = record.id === '' ? randomId(this.#runtime) : record.id;
    const publish = deadLetterPublisher(this.#driver, delivery, { id, topic: deadLetter, headers }, signal);
    await retry(this.#runtime, publish, {
      attempts: Number.POSITIVE_INFINITY,
      signal,
      onRetry: (failed) => {
        this.#report(failed, `message ${describeValue(record.id)} could not be published to ${deadLetter}`);
      },
    });
    this.#report(
      error,
      `message ${describeValue(record.id)} of ${describeValue(record.topic)} is a dead letter after ${attempts} ` +
        `attempts, in topic ${describeValue(deadLetter)}`,
    );
  }
}
