/** The slots of a subscription's handlers, and the attempts that wait for one. */
import { deferred, InvalidOptionError, type Runtime } from '@quorate/runtime';
import { type HeldSlot, Quarantine, RecentCount, Slots } from '@quorate/runtime/internal';
import type { SubscribeSettings } from './subscribe-options.js';

/** A handler that takes less is quick, and the messages that quick handlers finish in this time may be fetched ahead. */
const AHEAD_MS = 250;

/** Each topic has slots of its own. A handler holds its slot until it has ended. */
export class HandlerSlots {
  readonly #runtime: Runtime;
  readonly #topics: readonly string[];
  readonly #total: number;
  readonly #slots: Slots;
  readonly #quarantine: Quarantine;
  /** By topic, the one that has waited longest for its turn first. No list is empty. */
  readonly #waiting = new Map<string, (() => void)[]>();
  readonly #finished = new RecentCount(AHEAD_MS);
  #isClosed = false;

  constructor(runtime: Runtime, topics: readonly string[], settings: SubscribeSettings) {
    const { concurrency, total, localConcurrency } = settings;
    const admit = (): void => this.#admit();
    this.#runtime = runtime;
    this.#topics = topics;
    this.#total = total ?? Infinity;
    const sizeOf = (topic: string): number => localConcurrency.get(topic) ?? concurrency;
    this.#slots = new Slots(runtime, { sizeOf, total, onFree: admit });
    this.#quarantine = new Quarantine(runtime, admit);
    for (const topic of localConcurrency.keys()) this.#checkTopic('localConcurrency', topic);
  }

  /** The number of attempts that wait for a slot. */
  get waiting(): number {
    let count = 0;
    for (const { length } of this.#waiting.values()) count += length;
    return count;
  }

  /** The slots of the topic that has the most. */
  get widest(): number {
    return Math.min(this.#total, Math.max(...this.#topics.map((topic) => this.#slots.sizeOf(topic))));
  }

  /** The number of messages that quick handlers have finished lately. */
  get pace(): number {
    return this.#finished.at(this.#runtime.monotonic());
  }

  /** See `Subscription.setLocalConcurrency`. */
  resize(topic: string, size: number): void {
    this.#checkTopic('topic', topic);
    this.#slots.resize(topic, size);
  }

  /** Runs `work` as soon as the topic has a slot. The suspect of a crash also waits until it is alone. */
  async run<R>(topic: string, isSuspect: boolean, work: () => Promise<R>): Promise<R> {
    const slot = await this.#take(topic);
    const begunAt = this.#runtime.monotonic();
    if (isSuspect) this.#quarantine.leave();
    try {
      return await (isSuspect ? this.#quarantine.alone(work) : work());
    } finally {
      const now = this.#runtime.monotonic();
      if (now - begunAt < AHEAD_MS) this.#finished.add(now);
      slot.release();
      if (!isSuspect) this.#quarantine.leave();
    }
  }

  /** Ends all waits. The work then sees that it is too late to begin. */
  close(): void {
    this.#isClosed = true;
    for (const go of [...this.#waiting.values()].flat()) go();
    this.#waiting.clear();
  }

  #checkTopic(option: string, topic: string): void {
    if (!this.#topics.includes(topic))
      throw new InvalidOptionError(
        option,
        topic,
        `about a topic of this subscription: ${this.#topics.join(', ')}`,
      );
  }

  #take(topic: string): HeldSlot | Promise<HeldSlot> {
    const take = (): HeldSlot => {
      this.#quarantine.enter();
      return this.#slots.take(topic);
    };
    if ((this.#slots.freeFor(topic) > 0 && this.#quarantine.isOpen) || this.#isClosed) return take();
    const slot = deferred<HeldSlot>();
    const waiting = this.#waiting.get(topic) ?? [];
    this.#waiting.set(topic, waiting);
    waiting.push(() => {
      slot.resolve(take());
    });
    return slot.promise;
  }

  #admit(): void {
    if (!this.#quarantine.isOpen) return;
    for (let topic; (topic = this.#slots.next(this.#waiting.keys())) !== undefined;) {
      const waiting = this.#waiting.get(topic) ?? [];
      waiting.shift()?.();
      if (waiting.length === 0 || this.#waiting.size > 1) this.#waiting.delete(topic);
      if (waiting.length > 0) this.#waiting.set(topic, waiting);
    }
  }
}
