/** Reports, once for each topic, the events that do not go where the service's author expects them. */
import { type LiveRelay, outgoingTopic } from '@quorate/outbox/internal';
import { describeValue } from '@quorate/runtime/internal';
import { BrokerError } from '../errors.js';
import type { LinkSettings } from './link-options.js';
import type { Queues } from './queues.js';
import type { LinkStore } from './store.js';

/** Bounds the memory where topics come from data. */
const MAX_TOPICS = 1_000;

/** A topic without messages. By taking it, a relay tells the others that it has a local handler for a published topic. */
export function handlerNotice(topic: string): string {
  return `${outgoingTopic(topic)}+local`;
}

/** The checks of one service. */
export class TopicChecks {
  readonly #settings: LinkSettings;
  readonly #queues: Queues;
  /** The topics outside of `publishes` that this process has published. */
  readonly #local = new Set<string>();
  readonly #reported = new Set<string>();

  constructor(settings: LinkSettings, queues: Queues) {
    this.#settings = settings;
    this.#queues = queues;
  }

  /** Notes an event that does not go to the broker. */
  publishedLocally(topic: string): void {
    if (this.#local.size < MAX_TOPICS) this.#local.add(topic);
  }

  /** Reports an event that a subscriber gets although it has never been on the broker. */
  reachedOwnSubscriber(topic: string): void {
    this.#notPublished(topic, "only this service's own subscriber gets it");
  }

  /** Reports the events that an earlier relay has left behind for the topics that the service begins to publish. Never rejects. */
  async checkLeftovers(store: LinkStore): Promise<void> {
    const { publishes, report } = this.#settings;
    for (const topic of this.#queues.firstUsed) {
      // A warning is not worth a failed start.
      if (!publishes.has(topic) || !(await store.beginsUnrouted(topic).catch(() => false))) continue;
      const error = new BrokerError(
        'OUTBOX_NOT_EMPTY',
        `events of ${describeValue(topic)} were waiting when the service began to publish that topic; they are sent, but newer ` +
          'events of their keys can overtake them, so check those keys in the subscribing services',
      );
      report(error, 'some events may arrive out of order');
    }
  }

  /** Compares the handlers of this relay with those of the others. */
  checkPeers(
    peers: readonly LiveRelay[],
    local: ReadonlyMap<string, unknown>,
    queues: ReadonlyMap<string, unknown>,
  ): void {
    const isTaken = (topic: string): boolean => peers.some(({ topics }) => topics?.includes(topic) ?? true);
    for (const topic of this.#local)
      if (!queues.has(topic) && !isTaken(topic))
        this.#notPublished(topic, 'no running relay has a handler for it');
    for (const topic of this.#settings.publishes) {
      if (local.has(topic) || this.#queues.takenByOthers.has(topic)) continue;
      const hasHandler = ({ topics }: LiveRelay): boolean =>
        topics?.includes(topics.includes(outgoingTopic(topic)) ? handlerNotice(topic) : topic) === true;
      if (!peers.some(hasHandler) || !this.#isFirst(topic)) continue;
      const error = new BrokerError(
        'HANDLERS_DIFFER',
        `another process has a local handler for ${describeValue(topic)}, and this one only sends that topic to the broker; ` +
          'give all replicas the same handlers, or do not start this one',
      );
      this.#settings.report(error, 'some events bypass a local handler');
    }
  }

  #notPublished(topic: string, effect: string): void {
    if (!this.#isFirst(topic)) return;
    const error = new BrokerError(
      'TOPIC_NOT_PUBLISHED',
      `${describeValue(topic)} is not in \`publishes\`, and ${effect}; add it there if other services are to get it`,
    );
    this.#settings.report(error, 'some events do not reach the broker');
  }

  #isFirst(topic: string): boolean {
    return this.#reported.size < this.#reported.add(topic).size;
  }
}
