/**
 * One call: the handlers of the messages of one key, one after the other, or one batch for the publisher.
 *
 *     new ──run()──▶ running ──▶ judged: every message has a verdict
 *      └──────abort()───┴──────────▲
 *
 * An abort, such as that of the time limit, judges the messages at once. The user's code may go on; `run` resolves when it has ended.
 */
import { DeadlineError, onAbort, type Timer } from '@quorate/runtime';
import { type Deadlines, describeValue } from '@quorate/runtime/internal';
import { CallJudge, type PublishOutcome, type Verdict } from '../../core/delivery.js';
import { LeaseLostError, NoHandlerError, RelayClosedError } from '../../errors.js';
import { attachClock, type StoppableClock } from '../../messages/time-limit.js';
import type { Fetched } from '../../store-contracts/relay-store.js';
import { callHandler, callPublisher, type PublishBatch } from '../options/publisher.js';
import type { RelaySettings } from '../options/relay-options.js';
import type { CallNotes } from './crash-watch.js';
import { verdictOn } from './verdicts.js';

/** A key gives its slot up when it has had both that many messages and that much time. */
const KEY_TURN = { messages: 16, ms: 250 };
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The courier, as its calls see it. */
export interface CallHost<T extends object> {
  readonly settings: RelaySettings<T>;
  /** The time limits of all calls share one timer. */
  readonly deadlines: Deadlines;
  /** Reads the clock, and aborts or shortens the calls whose lease has run out. */
  checkLease(): void;
  /** Whether the relay closes, or its drain has stopped taking work. */
  isStopping(): boolean;
  /** Whether a handler may begin. Otherwise the rest of its call is skipped. */
  mayBegin(fetched: Fetched<T>): boolean;
  /** The error with which an attempt fails before its handler is called. */
  refusalOf(fetched: Fetched<T>): Error | undefined;
  onHandled(topic: string, begunAt: number, endedAt: number): void;
  onVerdict(fetched: Fetched<T>, verdict: Verdict): void;
  /** Every message has its verdict. Called once. */
  onJudged(call: Call<T>): void;
}

/** Times are monotonic. */
export class Call<T extends object> implements StoppableClock {
  readonly messages: readonly Fetched<T>[];
  readonly notes: CallNotes<T> | undefined;
  readonly #host: CallHost<T>;
  readonly #judge: CallJudge<Fetched<T>>;
  readonly #controller = new AbortController();
  /** The number of messages that may begin. */
  #length: number;
  #isJudged = false;
  /** Set while the user's code runs. The index is that of its first message. */
  #running: { readonly index: number; readonly begunAt: number; readonly timeoutMs: number } | undefined;
  /** Set while the running handler is a subscriber that waits for its transaction. */
  #isStartDeferred = false;
  #timer: Timer | undefined;
  #dueAt = 0;

  constructor(messages: readonly Fetched<T>[], notes: CallNotes<T> | undefined, host: CallHost<T>) {
    const { handlers } = host.settings;
    this.messages = messages;
    this.notes = notes;
    this.#host = host;
    this.#length = messages.length;
    this.#judge = new CallJudge(messages, (handlers?.get(messages[0]?.topic ?? '') ?? host.settings).policy);
    attachClock(this.#controller.signal, this);
  }

  /** The message whose handler runs, or the first of a running batch. */
  get current(): Fetched<T> | undefined {
    return this.#running && this.messages[this.#running.index];
  }

  /** The time at which the running code began; infinite if none runs. */
  get begunAt(): number {
    return this.#running?.begunAt ?? Infinity;
  }

  get hasTimedOut(): boolean {
    return this.#controller.signal.reason instanceof DeadlineError;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const { publishBatch } = this.#host.settings;
    const [first] = this.messages;
    const unwatch = onAbort(first?.admission?.signal, () => {
      this.abort(new LeaseLostError([first?.partition ?? 0]));
    });
    try {
      await (publishBatch === undefined ? this.#handleEach() : this.#publishAll(publishBatch));
      this.#end('skipped');
    } catch (failed) {
      this.#end({ failed });
    }
    unwatch();
  }

  /** Aborts the signal, and judges the open messages. By default that costs them no attempt. */
  abort(reason: Error, outcome: PublishOutcome = 'skipped'): void {
    if (this.#isJudged) return;
    this.#controller.abort(reason);
    this.#end(outcome);
  }

  /** Skips the messages that have not begun. */
  shorten(): void {
    if (this.#running === undefined) {
      this.#end('skipped');
    } else if (this.#host.settings.publishBatch === undefined) {
      const rest = this.messages.slice(this.#running.index + 1, this.#length);
      this.#length = this.#running.index + 1;
      for (const fetched of rest) this.#report(fetched, 'skipped');
    }
  }

  /** Gives the message back if the user's code has not begun, at no cost of an attempt. */
  abortIfDeferred(): void {
    if (this.#isStartDeferred) this.abort(new RelayClosedError(0));
  }

  deferStart(): () => void {
    this.#isStartDeferred = true;
    if (this.#host.isStopping()) this.abortIfDeferred();
    return () => {
      this.#isStartDeferred = false;
    };
  }

  stopClock(): () => void {
    const [running, timer] = [this.#running, this.#timer];
    if (timer === undefined) return () => undefined;
    const leftMs = this.#dueAt - this.#host.settings.runtime.monotonic();
    timer.cancel();
    this.#timer = undefined;
    let isStopped = true;
    return () => {
      if (isStopped && this.#running === running && !this.#isJudged)
        this.#startClock(this.#host.settings.runtime.monotonic(), leftMs);
      isStopped = false;
    };
  }

  /** Rejects with the first failure, which `#end` gives to the first message without a verdict. */
  async #handleEach(): Promise<void> {
    const { runtime, handlers, publishTimeoutMs, restoreContext } = this.#host.settings;
    const { signal } = this.#controller;
    const turnEndsAt = runtime.monotonic() + KEY_TURN.ms;
    for (const [index, fetched] of this.messages.entries()) {
      if (this.notes !== undefined && this.#mayBegin(index)) await this.notes.begin(index);
      if (!this.#mayBegin(index) || !this.#host.mayBegin(fetched)) return;
      const topic = handlers?.get(fetched.topic);
      if (topic === undefined) throw new NoHandlerError(fetched.topic, handlers?.topics() ?? []);
      const begunAt = this.#begin(index, topic.timeoutMs ?? publishTimeoutMs);
      let endedAt: number;
      try {
        await callHandler(topic.handle, fetched, signal, restoreContext);
      } finally {
        endedAt = this.#stop();
        this.#host.onHandled(fetched.topic, begunAt, endedAt);
      }
      this.#report(fetched, 'published');
      if (index + 1 >= KEY_TURN.messages && endedAt >= turnEndsAt) return;
    }
  }

  async #publishAll(publish: PublishBatch<T>): Promise<void> {
    if (this.notes !== undefined && this.#mayBegin(0)) await this.notes.begin('all');
    if (!this.#mayBegin(0)) return;
    this.#begin(0, this.#host.settings.publishTimeoutMs);
    let outcomes: readonly PublishOutcome[];
    try {
      outcomes = await callPublisher(publish, this.messages, this.#controller.signal);
    } finally {
      this.#stop();
    }
    for (const [index, fetched] of this.messages.entries())
      this.#report(fetched, outcomes[index] ?? 'skipped');
  }

  #mayBegin(index: number): boolean {
    this.#host.checkLease();
    return !this.#isJudged && index < this.#length;
  }

  /** Starts the time limit of the code that is about to run, or throws if it must not run. */
  #begin(index: number, timeoutMs: number): number {
    const fetched = this.messages[index];
    const refusal = fetched && this.#host.refusalOf(fetched);
    if (refusal !== undefined) throw refusal;
    const begunAt = this.#host.settings.runtime.monotonic();
    this.#running = { index, begunAt, timeoutMs };
    this.#startClock(begunAt, Math.min(MAX_TIMER_MS, timeoutMs));
    return begunAt;
  }

  /** Returns the time. */
  #stop(): number {
    this.#timer?.cancel();
    this.#timer = undefined;
    // Code that has blocked the event loop ends before any timer notices.
    if (!this.#isJudged) this.#host.checkLease();
    this.#running = undefined;
    return this.#host.settings.runtime.monotonic();
  }

  #startClock(now: number, leftMs: number): void {
    this.#dueAt = now + leftMs;
    this.#timer = this.#host.deadlines.setTimer(leftMs, () => {
      const isBatch = this.#host.settings.publishBatch !== undefined;
      const what = isBatch ? 'publish' : `the handler of ${describeValue(this.current?.topic)}`;
      const failed = new DeadlineError(this.#running?.timeoutMs ?? 0, what);
      this.abort(failed, { failed });
    });
  }

  #report(fetched: Fetched<T>, outcome: PublishOutcome): void {
    const verdict = verdictOn(this.#judge, fetched, outcome);
    if (verdict === undefined) return;
    this.notes?.end(fetched, !this.#controller.signal.aborted && verdict.do !== 'release');
    this.#host.onVerdict(fetched, verdict);
  }

  #end(outcome: PublishOutcome): void {
    if (this.#isJudged) return;
    this.#isJudged = true;
    this.#timer?.cancel();
    for (const fetched of this.#judge.unjudged()) this.#report(fetched, outcome);
    this.messages[0]?.admission?.cancel();
    this.#host.onJudged(this);
  }
}
