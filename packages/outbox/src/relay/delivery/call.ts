/**
 * One call: the handlers of the messages of one key, one after the other; or the batches of a topic's `handleBatch`; or one batch for
 * the publisher.
 *
 *     new ──run()──▶ running ──▶ judged: every message has a verdict
 *      └──────abort()───┴──────────▲
 *
 * An abort, such as that of the time limit, judges the messages at once. The user's code may go on; `run` resolves when it has ended.
 */
import { DeadlineError, onAbort, type Timer } from '@quorate/runtime';
import { type Deadlines, describeValue } from '@quorate/runtime/internal';
import { CallJudge, type PublishOutcome, type Verdict } from '../../core/delivery.js';
import { BatchItemError, LeaseLostError, NoHandlerError, RelayClosedError } from '../../errors.js';
import { neverBegan } from '../../inbox/work-not-begun.js';
import { attachClock, type StoppableClock } from '../../messages/time-limit.js';
import type { Fetched } from '../../store-contracts/relay-store.js';
import { callBatchHandler, callHandler, callPublisher, type PublishBatch } from '../options/publisher.js';
import type { RelaySettings } from '../options/relay-options.js';
import type { TopicSettings } from '../options/topic-options.js';
import { type Batches, namedBy, partsOf } from './batches.js';
import type { CallNotes } from './crash-watch.js';
import type { StartLog } from './start-log.js';
import { verdictOn } from './verdicts.js';

/** A key gives its slot up when it has had both that many messages and that much time. */
const KEY_TURN = { messages: 16, ms: 250 };
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The courier, as its calls see it. */
export interface CallHost<T extends object> {
  readonly settings: RelaySettings<T>;
  /** The time limits of all calls share one timer. */
  readonly deadlines: Deadlines;
  readonly batches: Batches<T>;
  readonly starts: StartLog<T> | undefined;
  /** Reads the clock, and aborts or shortens the calls whose lease has run out. */
  checkLease(): void;
  /** Whether the relay closes, or its drain has stopped taking work. */
  isStopping(): boolean;
  /** Whether a handler may begin. Otherwise the rest of its call is skipped. */
  mayBegin(fetched: Fetched<T>): boolean;
  /** The error with which an attempt fails before its handler is called. */
  refusalOf(fetched: Fetched<T>): Error | undefined;
  onHandled(topic: string, count: number, begunAt: number, endedAt: number): void;
  onVerdict(fetched: Fetched<T>, verdict: Verdict): void;
  /** Every message has its verdict. Called once. */
  onJudged(call: Call<T>): void;
}

/** The user's code that runs, and its messages. */
interface Running<T extends object> {
  readonly messages: readonly Fetched<T>[];
  readonly begunAt: number;
  readonly timeoutMs: number;
}

/** Times are monotonic. */
export class Call<T extends object> implements StoppableClock {
  readonly messages: readonly Fetched<T>[];
  readonly notes: CallNotes<T> | undefined;
  readonly #host: CallHost<T>;
  readonly #judge: CallJudge<Fetched<T>>;
  readonly #controller = new AbortController();
  /** Undefined for the publisher, and for a topic that has lost its handler. */
  readonly #topic: TopicSettings | undefined;
  /** The messages that have not begun. */
  #waiting: Fetched<T>[];
  #isJudged = false;
  #running: Running<T> | undefined;
  /** Set while the running handler is a subscriber that waits for its transaction. */
  #isStartDeferred = false;
  #timer: Timer | undefined;
  #dueAt = 0;

  constructor(messages: readonly Fetched<T>[], notes: CallNotes<T> | undefined, host: CallHost<T>) {
    this.messages = messages;
    this.notes = notes;
    this.#host = host;
    this.#topic = host.settings.handlers?.get(messages[0]?.topic ?? '');
    this.#waiting = [...messages];
    this.#judge = new CallJudge(messages, (this.#topic ?? host.settings).policy);
    attachClock(this.#controller.signal, this);
  }

  /** The message whose handler runs, or the first of a running batch. */
  get current(): Fetched<T> | undefined {
    return this.#running?.messages[0];
  }

  /** The time at which the running code began; infinite if none runs. */
  get begunAt(): number {
    return this.#running?.begunAt ?? Infinity;
  }

  /** Whether the time limit has ended an attempt of the current message. */
  get hasTimedOut(): boolean {
    return this.#controller.signal.reason instanceof DeadlineError && !this.#isShared;
  }

  /** Whether several messages share the running call of a handler, so that none of them can be blamed. */
  get #isShared(): boolean {
    return this.#topic?.isSender === false && (this.#running?.messages.length ?? 0) > 1;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const [topic, { publishBatch }] = [this.#topic, this.#host.settings];
    const watches = this.messages.flatMap(({ admission, partition }) =>
      admission === undefined
        ? []
        : onAbort(admission.signal, () => this.abort(new LeaseLostError([partition]))),
    );
    try {
      if (publishBatch !== undefined) await this.#publishAll(publishBatch);
      else await (topic?.maxBatch === undefined ? this.#handleEach() : this.#handleBatches(topic));
      this.#end('skipped');
    } catch (failed) {
      this.#end({ failed });
    }
    for (const unwatch of watches) unwatch();
  }

  /** Aborts the signal, and judges the open messages. Those that run get `outcome`, which by default costs them no attempt. */
  abort(reason: Error, outcome: PublishOutcome = 'skipped'): void {
    if (this.#isJudged) return;
    this.#controller.abort(reason);
    for (const fetched of this.#running?.messages ?? []) this.#report(fetched, outcome);
    this.#end('skipped');
  }

  /** Skips the messages that have not begun. */
  shorten(): void {
    if (this.#running === undefined) this.#end('skipped');
    else for (const fetched of this.#waiting.splice(0)) this.#report(fetched, 'skipped');
  }

  /** Has the messages of a running batch come alone next time. */
  singleOut(): void {
    if (this.#isShared) this.#host.batches.singleOut(this.#running?.messages ?? []);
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
    for (let count = 1, fetched; (fetched = this.#waiting.shift()) !== undefined; count++) {
      if (this.notes !== undefined && this.#mayBegin()) await this.notes.begin([fetched]);
      if (!this.#mayBegin() || !this.#host.mayBegin(fetched)) return;
      const recorded = this.#record([fetched]);
      if (recorded && !(await recorded)) return;
      const topic = handlers?.get(fetched.topic);
      if (topic?.handle === undefined) throw new NoHandlerError(fetched.topic, handlers?.topics() ?? []);
      const begunAt = this.#begin([fetched], topic.timeoutMs ?? publishTimeoutMs);
      let endedAt: number;
      try {
        await callHandler(topic.handle, fetched, signal, restoreContext);
      } finally {
        endedAt = this.#stop();
        this.#host.onHandled(fetched.topic, 1, begunAt, endedAt);
      }
      this.#report(fetched, 'published');
      if (count >= KEY_TURN.messages && endedAt >= turnEndsAt) return;
    }
  }

  /** Runs one batch after the other. A batch that fails runs again in parts, until the messages at fault have failed alone. */
  async #handleBatches(topic: TopicSettings): Promise<void> {
    const { batches, settings } = this.#host;
    const turnEndsAt = settings.runtime.monotonic() + KEY_TURN.ms;
    /** The keys whose further messages have to wait. */
    const stopped = new Set<string>();

    const settle = async (given: readonly Fetched<T>[]): Promise<void> => {
      const batch = given.filter(({ key }) => !stopped.has(key));
      if (batch.length === 0 || !this.#mayBegin()) return;
      const recorded = batch.every((fetched) => this.#host.mayBegin(fetched)) && this.#record(batch);
      if (recorded !== undefined && !(await recorded)) {
        this.#end('skipped');
        return;
      }
      let outcomes: readonly PublishOutcome[];
      try {
        outcomes = await this.#callBatch(topic, batch);
      } catch (error) {
        const failed = error instanceof BatchItemError ? (error.cause ?? error) : error;
        const concernsAll = topic.isSender === true ? failed === error : neverBegan(failed);
        if (batch.length > 1 && !concernsAll) return divide(batch, error);
        outcomes = batch.map(() => ({ failed }));
      }
      for (const [at, fetched] of batch.entries()) {
        if (outcomes[at] !== 'published') stopped.add(fetched.key);
        this.#report(fetched, outcomes[at] ?? 'skipped');
      }
    };

    const divide = async (batch: readonly Fetched<T>[], error: unknown): Promise<void> => {
      const [atFault, stoppedBefore] = [namedBy(error, batch), stopped.size];
      // A repeat needs new permits.
      if (topic.limits.length > 0 && !this.#isJudged) {
        batches.singleOut(atFault === undefined ? batch : [atFault]);
        this.#reportBatch(error);
        this.#end('skipped');
        return;
      }
      for (const part of partsOf(batch, atFault)) await settle(part);
      // Otherwise the failure of a message tells the user of it.
      if (stopped.size === stoppedBefore && !this.#isJudged) this.#reportBatch(error);
    };

    do {
      const [batch, rest] = batches.next(this.#waiting, topic.maxBatch ?? 1);
      this.#waiting = rest;
      if (this.notes !== undefined && this.#mayBegin()) await this.notes.begin(batch);
      await settle(batch);
    } while (this.#waiting.length > 0 && !this.#isJudged && settings.runtime.monotonic() < turnEndsAt);
  }

  async #callBatch(topic: TopicSettings, batch: readonly Fetched<T>[]): Promise<readonly PublishOutcome[]> {
    const { publishTimeoutMs, restoreContext } = this.#host.settings;
    const begunAt = this.#begin(batch, topic.timeoutMs ?? publishTimeoutMs);
    try {
      return await callBatchHandler(topic, batch, this.#controller.signal, restoreContext);
    } finally {
      this.#host.onHandled(batch[0]?.topic ?? '', batch.length, begunAt, this.#stop());
    }
  }

  #reportBatch(error: unknown): void {
    const topic = describeValue(this.messages[0]?.topic);
    this.#host.settings.failures.report(error, `a batch of ${topic} failed, and is repeated in parts`);
  }

  async #publishAll(publish: PublishBatch<T>): Promise<void> {
    this.#waiting = [];
    if (this.notes !== undefined && this.#mayBegin()) await this.notes.begin(this.messages);
    if (!this.#mayBegin()) return;
    const recorded = this.#record(this.messages);
    if (recorded && !(await recorded)) return;
    this.#begin(this.messages, this.#host.settings.publishTimeoutMs);
    let outcomes: readonly PublishOutcome[];
    try {
      outcomes = await callPublisher(publish, this.messages, this.#controller.signal);
    } finally {
      this.#stop();
    }
    for (const [index, fetched] of this.messages.entries())
      this.#report(fetched, outcomes[index] ?? 'skipped');
  }

  /** See {@link StartLog.record}. */
  #record(messages: readonly Fetched<T>[]): Promise<boolean> | undefined {
    return this.#host.starts?.record(messages)?.then((isRecorded) => isRecorded && this.#mayBegin());
  }

  #mayBegin(): boolean {
    this.#host.checkLease();
    return !this.#isJudged;
  }

  /** Starts the time limit of the code that is about to run, or throws if it must not run. */
  #begin(messages: readonly Fetched<T>[], timeoutMs: number): number {
    const refusal = messages[0] && this.#host.refusalOf(messages[0]);
    if (refusal !== undefined) throw refusal;
    const begunAt = this.#host.settings.runtime.monotonic();
    this.#running = { messages, begunAt, timeoutMs };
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
      this.singleOut();
      if (this.#isShared) this.#reportBatch(failed);
      this.abort(failed, this.#isShared ? 'skipped' : { failed });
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
    for (const { admission } of this.messages) admission?.cancel();
    this.#host.onJudged(this);
  }
}
