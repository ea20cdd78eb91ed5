import { seededRandom } from '@quorate/runtime';
import { popHeap, pushHeap } from '@quorate/runtime/internal';
import { Trace } from './trace.js';

/** A process that events belong to. A dead one gets no more events, a paused one gets them late. */
export interface Owner {
  alive: boolean;
  paused: boolean;
  /** The events that were due while it was paused. */
  held: SimEvent[];
}

/** A scheduled event. */
export interface SimEvent {
  at: number;
  order: number;
  readonly owner: Owner | undefined;
  readonly kind: string;
  readonly who: string;
  readonly detail: number;
  readonly run: () => void;
  cancelled: boolean;
}

/**
 * Virtual time, scheduled events, the randomness of one seed, and the trace of past events. Pure: it uses no real
 * clock.
 */
export class Scheduler {
  readonly trace: Trace;
  readonly random: () => number;
  nowMs = 0;
  steps = 0;
  readonly #heap: SimEvent[] = [];
  #orders = 0;

  readonly #seed: number;

  constructor(seed: number, tail: number) {
    this.trace = new Trace(tail);
    this.random = seededRandom(seed);
    this.#seed = seed;
  }

  /**
   * A random stream for one purpose. Other streams do not affect it, so that a run with one fault less stays like the
   * original run for as long as possible.
   */
  stream(purpose: string): () => number {
    let low = this.#seed | 0;
    let high = Math.floor(this.#seed / 2 ** 32) | 0;
    for (let at = 0; at < purpose.length; at++) {
      low = Math.imul(low ^ purpose.charCodeAt(at), 0x01000193);
      high = Math.imul(high ^ low ^ (low >>> 15), 0x85ebca6b);
    }
    return seededRandom((high & 0xfffff) * 2 ** 32 + (low >>> 0));
  }

  schedule(
    delayMs: number,
    owner: Owner | undefined,
    kind: string,
    who: string,
    detail: number,
    run: () => void,
  ): SimEvent {
    const at = this.nowMs + Math.max(0, delayMs);
    const event: SimEvent = { at, order: this.#orders++, owner, kind, who, detail, run, cancelled: false };
    pushHeap(this.#heap, event, isEarlier);
    return event;
  }

  /** Schedules the events that a pause held back, now and in their order. */
  release(owner: Owner): void {
    const held = owner.held;
    owner.held = [];
    for (const event of held) {
      if (event.cancelled) continue;
      event.at = this.nowMs;
      event.order = this.#orders++;
      pushHeap(this.#heap, event, isEarlier);
    }
  }

  /** Runs the next event that is due by `until`. Returns false if there is none. */
  step(until: number): boolean {
    for (;;) {
      const next = this.#heap[0];
      if (next === undefined || next.at > until) return false;
      popHeap(this.#heap, isEarlier);
      const { owner } = next;
      if (next.cancelled || owner?.alive === false) continue;
      if (owner?.paused === true) {
        owner.held.push(next);
        continue;
      }
      this.nowMs = Math.max(this.nowMs, next.at);
      this.steps++;
      next.cancelled = true;
      this.trace.record(this.nowMs, next.kind, next.who, next.detail);
      next.run();
      return true;
    }
  }
}

/** Orders events by time, and then as they were scheduled. */
function isEarlier(a: SimEvent, b: SimEvent): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
