/**
 * The answers of steps and the ends of children that a function has not got yet, and the times of its polls.
 *
 * The function gets events in the order in which they happened, whenever its coordinator learns of them. Signals and the ends of
 * children happen in other processes. So while it waits for one, an answer or a time limit counts only after a poll has shown what
 * came before.
 */
import type { StepResult } from '../../core/saga.js';
import type { ChildEnd } from './child-steps.js';
import type { StepAttempt } from '../run/step-attempts.js';

/** How often a saga that is in memory anyway polls its children. One that is paused is woken by their ends. */
const POLL_MS = 1_000;

/** The end of an attempt. */
export interface Answer {
  readonly call: StepAttempt;
  readonly result: StepResult;
  readonly atMs: number;
}

/** See the top of this file. */
export class Arrivals {
  /** Both have the earliest first. */
  readonly answers: Answer[] = [];
  childEnds: ChildEnd[] = [];
  /** All that happened before this time is known. */
  knownMs: number;
  /** The time of the next look at the children. */
  childrenMs = 0;
  /** After a poll that failed: the earliest time of the next one. */
  retryMs: number | undefined;

  constructor(knownMs: number) {
    this.knownMs = knownMs;
  }

  /** The time of the earliest arrival. */
  get firstMs(): number {
    return Math.min(this.answers[0]?.atMs ?? Infinity, this.childEnds[0]?.atMs ?? Infinity);
  }

  /** Removes the earliest arrival, unless it is an answer from after `untilMs`. */
  take(untilMs: number): Answer | ChildEnd | undefined {
    const { firstMs } = this;
    if (this.answers[0]?.atMs !== firstMs) return this.childEnds.shift();
    return firstMs <= untilMs ? this.answers.shift() : undefined;
  }

  polling(nowMs: number): void {
    this.childrenMs = nowMs + POLL_MS;
    this.retryMs = undefined;
  }

  pollFailed(nowMs: number): void {
    this.retryMs = this.childrenMs = nowMs + POLL_MS;
  }

  /** The time of the next poll, for a function that listens. `limitMs` is its first time limit. */
  pollMs(hasChildren: boolean, limitMs: number): number {
    const unconfirmed = [limitMs, this.answers[0]?.atMs ?? Infinity].filter((atMs) => atMs > this.knownMs);
    return Math.max(this.retryMs ?? 0, Math.min(hasChildren ? this.childrenMs : Infinity, ...unconfirmed));
  }
}
