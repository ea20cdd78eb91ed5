/**
 * The names under which a service's events wait in the outbox. The relay takes each name for a topic, so each queue has its own
 * order, limits, pause and dead letters, and only the relays with a handler for it read it.
 *
 *     T@broker                  the events that wait for the broker
 *     T                         those of the local handler or the default subscriber, in the service that has claimed the name
 *     T@<service>/default       the same in any other service of the database
 *     T@<service>/<subscriber>  those of a named subscriber
 *     T@<service>/*             those that arrived in a replica without a subscriber for them
 *
 * The first service that uses a topic claims its plain name for good. So the rows of a service that has its database to itself
 * are where release 1.0.0 and the tools expect them.
 */
import { asIdentifier } from '@quorate/outbox/internal';
import { randomId } from '@quorate/runtime';
import { isOutage } from '@quorate/runtime/internal';
import { DEFAULT_SUBSCRIBER, type LinkSettings } from './link-options.js';
import type { LinkStore } from './store.js';

/** Stands for the subscribers that a later release may have. */
export const ANY_SUBSCRIBER = '*';

/** The name of a queue that is not the topic's plain name. */
export function queueName(topic: string, service: string, subscriber: string): string {
  return asIdentifier(`${topic}@${service}/${subscriber}`);
}

/** The queues of one service. */
export class Queues {
  /** The topics whose plain name another service has. Complete once `claim` has resolved. */
  readonly takenByOthers = new Set<string>();
  /** The topics that this process was the first to use in its database. Complete once `claim` has resolved. */
  readonly firstUsed = new Set<string>();
  /** A random name by which a broker tells the services of two environments apart. Set by `claim`. */
  databaseName: string | undefined;
  readonly #settings: LinkSettings;
  readonly #store: LinkStore;
  #isClaimed = false;

  constructor(settings: LinkSettings, store: LinkStore) {
    this.#settings = settings;
    this.#store = store;
  }

  /** Claims the plain names that are free. Asks the database only until it has succeeded once. */
  async claim(signal?: AbortSignal): Promise<void> {
    if (this.#isClaimed) return;
    const { service, publishes, subscribes, runtime } = this.#settings;
    const subscribed = [...subscribes].flatMap(([topic, names]) =>
      names.has(DEFAULT_SUBSCRIBER) ? topic : [],
    );
    if (subscribes.size > 0)
      this.databaseName = (await this.#store.agree('database', randomId(runtime), signal)).value;
    try {
      for (const topic of new Set([...publishes, ...subscribed])) {
        const { value: owner, isNew } = await this.#store.agree(`topic ${topic}`, service, signal);
        if (owner !== service) this.takenByOthers.add(topic);
        if (isNew) this.firstUsed.add(topic);
      }
    } catch (error) {
      // A service that only publishes can do without an inbox.
      if (subscribes.size > 0 || isOutage(error) || signal?.aborted === true) throw error;
    }
    this.#isClaimed = true;
  }

  /** Whether no other service has the plain name of a topic. Call it after `claim`. It claims nothing. */
  async isFirstUser(topic: string): Promise<boolean> {
    const { service, publishes } = this.#settings;
    if (publishes.has(topic)) return !this.takenByOthers.has(topic);
    const name = `topic ${topic}`;
    return !(await this.#store.isAgreed(name)) || (await this.#store.agree(name, service)).value === service;
  }

  /** The queue of a subscriber. */
  of(topic: string, subscriber: string): string {
    const isPlain = subscriber === DEFAULT_SUBSCRIBER && !this.takenByOthers.has(topic);
    return isPlain ? topic : queueName(topic, this.#settings.service, subscriber);
  }

  /** The queue of a topic's local handler. */
  local(topic: string): string {
    return this.of(topic, DEFAULT_SUBSCRIBER);
  }
}
