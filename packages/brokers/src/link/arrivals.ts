/** Gives each event from the broker its rows, one for each subscriber, and counts those that wait. */
import type { StoredRow, TakesStored } from '@quorate/outbox/internal';
import { describeValue } from '@quorate/runtime/internal';
import { BrokerError } from '../errors.js';
import type { LinkSettings } from './link-options.js';
import { ANY_SUBSCRIBER, type Queues } from './queues.js';
import { type Arrival, markOf, receivedRow, SOURCE_HEADER } from './routes.js';
import type { LinkStore } from './store.js';

/** Bounds the reports, and the memory for them, where a binding of the user's brings any topic. */
const MAX_REPORTS = 100;

/** The received events of one service. */
export class Arrivals {
  /** Whether topics arrive that this replica has not asked for, as where a group has one queue. */
  readonly bringsOtherTopics: boolean;
  readonly #settings: LinkSettings;
  readonly #store: LinkStore;
  readonly #queues: Queues;
  readonly #reported = new Set<string>();

  constructor(settings: LinkSettings, store: LinkStore, queues: Queues) {
    this.bringsOtherTopics = settings.broker.capabilities.mixedTopics !== true;
    this.#settings = settings;
    this.#store = store;
    this.#queues = queues;
  }

  /** See `Queues.databaseName`. */
  get databaseName(): string | undefined {
    return this.#queues.databaseName;
  }

  /** Stores events in their order, and passes them on to the relay. Those without a subscriber here are set aside for a replica that has one. */
  async store(events: readonly Arrival[], signal: AbortSignal, relay: TakesStored): Promise<void> {
    const aside = new Set<string>();
    for (const topic of new Set(events.map((event) => event.topic)))
      if (await this.#goesAside(topic, signal)) aside.add(topic);
    const rows = events.flatMap((event) =>
      aside.has(event.topic) ? this.#rowOf(event, ANY_SUBSCRIBER, false) : [],
    );
    if (rows.length > 0) await this.#store.store(rows, signal, relay);
    await this.distribute(
      events.filter(({ topic }) => !aside.has(topic)),
      signal,
      relay,
    );
  }

  /** Stores events for the subscribers of this replica. */
  async distribute(events: readonly Arrival[], signal: AbortSignal, relay?: TakesStored): Promise<void> {
    // A transaction for each subscriber keeps to the size of the batch.
    const bySubscriber = new Map<string, StoredRow[]>();
    const keys = new Set<string>();
    const flush = async (): Promise<void> => {
      for (const rows of bySubscriber.values()) await this.#store.store(rows, signal, relay);
      bySubscriber.clear();
      keys.clear();
    };
    for (const event of events) {
      const names = [...(this.#settings.subscribes.get(event.topic)?.keys() ?? [])];
      if (event.options.replaces === true) {
        if (keys.has(event.key)) await flush();
        // A duplicate must not replace the events that came after its original.
        const mark = markOf(event, event.headers[SOURCE_HEADER], ANY_SUBSCRIBER, event.options.occurrence);
        await this.#store.once(mark, signal, async (tx) => {
          for (const name of names) await this.#store.insert(tx, [this.#rowOf(event, name, true)]);
        });
        relay?.wake();
        continue;
      }
      keys.add(event.key);
      for (const name of names) {
        const rows = bySubscriber.get(name) ?? [];
        bySubscriber.set(name, rows);
        rows.push(this.#rowOf(event, name, false));
      }
    }
    await flush();
  }

  /**
   * Counts the events that could run now. Those that wait for a limit or the end of a pause count only if leaving further
   * ones on the broker holds up no other queue.
   */
  backlog(paused: readonly string[], signal: AbortSignal): Promise<number> {
    const { subscribes, maxBacklog } = this.#settings;
    const all = [...subscribes].flatMap(([topic, subscribers]) =>
      [...subscribers].map(([name, { concurrency, rateLimit }]) => {
        const queue = this.#queues.of(topic, name);
        return {
          queue,
          isPaused: paused.includes(queue),
          isLimited: (concurrency ?? rateLimit) !== undefined,
        };
      }),
    );
    const holdsUpNone = all.length === 1 || all.every(({ isPaused }) => isPaused);
    const counted = all.filter(({ isPaused, isLimited }) => holdsUpNone || !(isPaused || isLimited));
    return this.#store.countReady(
      counted.map(({ queue }) => queue),
      maxBacklog,
      signal,
    );
  }

  /** New events of a topic must not overtake those that were set aside. */
  async #goesAside(topic: string, signal: AbortSignal): Promise<boolean> {
    const { service, subscribes, report } = this.#settings;
    const queue = this.#queues.of(topic, ANY_SUBSCRIBER);
    if (subscribes.has(topic)) return this.bringsOtherTopics && this.#store.hasPending(queue, signal);
    if (this.#reported.has(topic) || this.#reported.size >= MAX_REPORTS) return true;
    this.#reported.add(topic);
    const error = new BrokerError(
      'TOPIC_NOT_SUBSCRIBED',
      `${describeValue(service)} gets ${describeValue(topic)}, to which this replica does not subscribe. The events wait in the ` +
        `outbox as ${describeValue(queue)} until a replica does. If none will, retire the topic with \`quorate outbox retire\``,
    );
    report(error, 'some events are set aside');
    return true;
  }

  #rowOf(event: Arrival, subscriber: string, replaces: boolean): StoredRow {
    const queue = this.#queues.of(event.topic, subscriber);
    return receivedRow(event, { service: this.#settings.service, subscriber, queue }, replaces);
  }
}
