import {
  abortable,
  backoff,
  deadline,
  DeadlineError,
  deferred,
  type Health,
  type LinkedSignal,
  linkSignals,
  onAbort,
  sleep,
} from '@quorate/runtime';
import {
  Deadlines,
  type DrainLimit,
  FairShare,
  HealthTracker,
  OVERDUE_MS,
  type Slot,
  worstHealth,
  describeValue,
  Quarantine,
} from '@quorate/runtime/internal';
import {
  attemptsAfter,
  CallJudge,
  type InFlight,
  type PublishOutcome,
  type RetryPolicy,
} from '../../core/delivery.js';
import { isRetried, Lanes } from '../../core/lanes.js';
import type { CrashWatch } from './crash-watch.js';
import { LeaseLostError, RelayClosedError } from '../../errors.js';
import { outboxEvents } from '../../events.js';
import { isWaiting, verdictOn } from './verdicts.js';
import type { RelaySettings } from '../options/relay-options.js';
import type { Fetched, Judged, Settlement } from '../../store-contracts/relay-store.js';

interface Call<T extends object> {
  readonly messages: readonly Fetched<T>[];
  readonly slot: Slot;
  readonly deadline: LinkedSignal;
}

/** The source of the messages, as the courier sees it. */
export interface MessageSource<T extends object> {
  /** Writes verdicts down. */
  settle(judged: readonly Judged<T>[]): Promise<Settlement<T>>;
  /** Drops the calls whose lease has run out by the clock. */
  checkLease?(): void;
  /** Whether a call that has this message may begin another handler. */
  mayBegin?(fetched: Fetched<T>): boolean;
  readonly crashes?: CrashWatch<T> | undefined;
}

/** The size of a page, and the topics that it leaves out. */
export interface NextPage {
  readonly limit: number;
  readonly withoutTopics: readonly string[];
}

/** A topic whose calls have waited this long has had its share, and other topics are fetched past it. */
export const BACKED_UP_MS = 250;
/** Retries of a topic wait while this many times `concurrency` of its calls run, which leaves room for its other keys. */
const CROWDED_FACTOR = 8;
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * Carries messages to the publisher and its verdicts to the database.
 *
 * Calls wait until one of the `concurrency` slots is free; topics with handlers share those fairly, see `FairShare`. Keys that
 * failed before wait in a line of their own and take at most half of the slots, so that healthy ones always get on. Verdicts gather
 * while the previous ones are being written, so that many small calls share one statement. A message stays in flight from
 * `accept` until its verdict is written. A suspect of a crash travels in a call of its own, through the `Quarantine`.
 */
export class Courier<T extends object> {
  readonly #settings: RelaySettings<T>;
  readonly #store: MessageSource<T>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #onSettled: () => void;
  readonly #slots: FairShare;
  /** The time limits of all calls share one timer. */
  readonly #deadlines: Deadlines;
  readonly #waiting = new Lanes<Fetched<T>>();
  readonly #writes: HealthTracker;
  readonly #publishes: HealthTracker;
  readonly #active = new Set<Call<T>>();
  readonly #quarantine: Quarantine;
  /** The suspects that wait for their turn. */
  readonly #suspects = new Set<Fetched<T>>();
  #verdicts: Judged<T>[] = [];
  #writing = false;
  /** Whether the last page filled a call. */
  #hasBacklog = false;
  readonly #idle = deferred();
  #closing: AbortSignal | undefined;
  /** Whether a drain has stopped taking work. */
  #isWindingDown = false;

  constructor(
    settings: RelaySettings<T>,
    store: MessageSource<T>,
    inFlight: InFlight<Fetched<T>>,
    onSettled: () => void,
  ) {
    this.#settings = settings;
    this.#store = store;
    this.#inFlight = inFlight;
    this.#onSettled = onSettled;
    this.#slots = new FairShare(settings.runtime, { limit: settings.concurrency }, () => {
      this.#pump();
    });
    this.#deadlines = new Deadlines(settings.runtime);
    this.#quarantine = new Quarantine(settings.runtime, () => {
      this.#pump();
    });
    this.#writes = new HealthTracker(settings.runtime);
    // One message that fails in a quiet outbox must not take the service out of its load balancer.
    this.#publishes = new HealthTracker(settings.runtime, { stalledAfterMs: Number.POSITIVE_INFINITY });
  }

  get isClosing(): boolean {
    return this.#closing !== undefined;
  }

  /** Whether to fetch more: slots would stay empty, and the bound on messages leaves room for a page. */
  get hungry(): boolean {
    const { concurrency, batchSize, maxInFlight } = this.#settings;
    return this.#freshWithout([]) < concurrency && this.#inFlight.messages + batchSize <= maxInFlight;
  }

  /**
   * The page to fetch next, if any. It leaves out the topics that have had their share: those whose calls back up, and slow
   * ones that hold more messages than there is room left. Beside those, a page takes at most half of the room, so that some
   * always remains for one more topic.
   */
  nextPage(): NextPage | undefined {
    const { concurrency, batchSize, maxInFlight, runtime, shape } = this.#settings;
    const room = maxInFlight - this.#inFlight.messages;
    const hadShare = ([topic, messages]: readonly [string, number]): boolean =>
      (messages >= room && this.#slots.congested(topic)) ||
      this.#waiting.filledSinceMs(topic, concurrency) <= runtime.monotonic() - BACKED_UP_MS;
    const topics = shape.callOf === 'key' ? [...this.#inFlight.perTopic] : [];
    const withoutTopics = topics.filter(hadShare).map(([topic]) => topic);
    if (withoutTopics.length === 0)
      return this.hungry ? { limit: this.#pageSize(room), withoutTopics } : undefined;
    if (room <= 0 || this.#freshWithout(withoutTopics) >= concurrency) return undefined;
    return { limit: Math.min(batchSize, Math.ceil(room / 2)), withoutTopics };
  }

  /** The number of calls of a topic that wait for a slot. */
  waiting(topic: string): number {
    return this.#waiting.fresh(topic) + this.#waiting.retries(topic);
  }

  /** For each topic, the message that gets its next slot. */
  firstWaiting(): Fetched<T>[] {
    return this.#waiting.firsts();
  }

  /** Whether a call of the topic has been running for more than a second. */
  isSlow(topic: string): boolean {
    return this.#slots.congested(topic);
  }

  health(): Health {
    return worstHealth(this.#writes.health(), this.#publishes.health());
  }

  /** Throws the error of the last attempt to write verdicts down, if that failed. */
  throwIfUnwritable(): void {
    const { status, lastError } = this.#writes.health();
    if (status !== 'working' && this.#writing && lastError !== undefined) throw lastError;
  }

  /** Takes calls whose messages were admitted as in flight. */
  accept(calls: readonly (readonly Fetched<T>[])[]): void {
    const { batchSize, runtime, shape } = this.#settings;
    const nowMs = runtime.monotonic();
    this.#hasBacklog =
      shape.callOf !== 'key' && calls.reduce((sum, call) => sum + call.length, 0) >= batchSize;
    // A publisher of batches is one destination, whatever the topics.
    for (const call of calls.flatMap((one) => this.#withoutSuspects(this.#withoutReplaced(one))))
      this.#waiting.add(shape.callOf === 'key' ? (call[0]?.topic ?? '') : '', call, nowMs);
    this.#pump();
  }

  /** Takes back those of the messages whose calls have not begun. */
  recall(messages: Iterable<Fetched<T>>): void {
    const recalled = new Set(messages);
    this.#removeWaiting((fetched) => recalled.has(fetched));
  }

  /** Ends the work on messages whose lease is lost. */
  drop(messages: Iterable<Fetched<T>>): void {
    const lost = new Set(messages);
    const isLost = (fetched: Fetched<T>): boolean => lost.has(fetched);
    this.#removeWaiting(isLost);
    for (const call of this.#active) {
      const gone = new Set(call.messages.filter(isLost).map(({ partition }) => partition));
      if (gone.size > 0) call.deadline.abort(new LeaseLostError([...gone]));
    }
    this.#checkIdle();
  }

  /** Begins no call after the stop of a drain, and aborts those under way at its cut-off. The result undoes this. */
  windDownAt({ stop, cutOff, drainMs }: DrainLimit): () => void {
    const detachStop = onAbort(stop, () => {
      this.#isWindingDown = true;
      this.#pump();
    });
    const detachCutOff = onAbort(cutOff, () => {
      for (const call of this.#active) call.deadline.abort(new RelayClosedError(drainMs));
    });
    return () => {
      detachStop();
      detachCutOff();
      this.#isWindingDown = false;
    };
  }

  /** Lets the calls under way end, aborts them after `drainMs`, and writes down their verdicts. */
  async close(drainMs: number): Promise<void> {
    this.#removeWaiting(() => true);
    const drain = deadline(this.#settings.runtime, drainMs);
    this.#closing = drain.signal;
    onAbort(drain.signal, () => {
      for (const call of this.#active) call.deadline.abort(new RelayClosedError(drainMs));
    });
    this.#checkIdle();
    await this.#idle.promise;
    this.#publishes.stopped();
    this.#deadlines.clear();
    drain[Symbol.dispose]();
  }

  #removeWaiting(matches: (fetched: Fetched<T>) => boolean): void {
    const suspects = [...this.#suspects].filter(matches);
    for (const suspect of suspects) this.#suspects.delete(suspect);
    const removed = [...this.#waiting.remove(matches), ...suspects];
    for (const { admission } of removed) admission?.cancel();
    this.#inFlight.settle(removed);
  }

  /** Acknowledges the messages of a call that later ones replace, and returns the others. */
  #withoutReplaced(call: readonly Fetched<T>[]): readonly Fetched<T>[] {
    if (!call.some(({ isReplaced }) => isReplaced)) return call;
    for (const fetched of call)
      if (fetched.isReplaced) this.#verdicts.push({ fetched, verdict: { do: 'ack' } });
    void this.#write();
    return call.filter(({ isReplaced }) => !isReplaced);
  }

  #policyOf(fetched: Fetched<T> | undefined): RetryPolicy {
    return this.#settings.handlers?.get(fetched?.topic ?? '')?.policy ?? this.#settings.policy;
  }

  /** Ends a call before its first suspect, or sends that into quarantine if it comes first. The rest is fetched again. */
  #withoutSuspects(call: readonly Fetched<T>[]): (readonly Fetched<T>[])[] {
    const { crashes } = this.#store;
    const at = call.findIndex((fetched) => crashes?.isSuspect(fetched));
    const suspect = call[at];
    if (suspect === undefined) return call.length > 0 ? [call] : [];
    this.#inFlight.settle(call.slice(Math.max(1, at)));
    if (at > 0) return [call.slice(0, at)];
    if (this.#buryIfGuilty(suspect)) return [];
    this.#suspects.add(suspect);
    void this.#quarantine.alone(async () => {
      if (this.#suspects.delete(suspect)) await this.#carry([suspect], this.#slots.take(suspect.topic));
    });
    return [];
  }

  /** Makes a dead letter of a message that has ended too many processes, and returns whether it is one. */
  #buryIfGuilty(fetched: Fetched<T>): boolean {
    const notes = this.#store.crashes?.notes;
    const failed = notes?.verdictOn(fetched.message);
    const judge = new CallJudge([fetched], this.#policyOf(fetched));
    const verdict = failed && judge.judge(fetched, { failed, retryAfterMs: Infinity });
    if (verdict === undefined) return false;
    fetched.admission?.cancel();
    this.#verdicts.push({ fetched, verdict });
    void this.#write();
    void notes?.end(fetched.message, true);
    return true;
  }

  /** Pages are read one after the other, so a backlog drains faster when each feeds two calls. */
  #pageSize(room: number): number {
    const { batchSize } = this.#settings;
    return this.#hasBacklog && this.#slots.free >= 2 && room >= 2 * batchSize ? 2 * batchSize : batchSize;
  }

  #freshWithout(topics: readonly string[]): number {
    const lanes = this.#waiting.names().filter((name) => !topics.includes(name));
    return lanes.reduce((sum, name) => sum + this.#waiting.fresh(name), 0);
  }

  #pump(): void {
    if (this.#isWindingDown) this.#removeWaiting(() => true);
    while (this.#slots.free > 0 && this.#quarantine.isOpen) {
      const ready = this.#waiting
        .names()
        .filter((name) => this.#waiting.fresh(name) > 0 || this.#mayRetry(name));
      const lane = this.#slots.next(ready);
      const messages = lane === undefined ? undefined : this.#waiting.take(lane, this.#mayRetry(lane));
      if (lane === undefined || messages === undefined) return;
      this.#quarantine.enter();
      const slot = this.#slots.take(lane, this.#settings.handlers?.get(lane)?.weight);
      void this.#carry(messages, slot).then(() => {
        this.#quarantine.leave();
      });
    }
  }

  #mayRetry(lane: string): boolean {
    const { concurrency } = this.#settings;
    if (this.#waiting.retries(lane) === 0 || this.#slots.running(lane) >= CROWDED_FACTOR * concurrency)
      return false;
    let retrying = 0;
    for (const { messages, slot } of this.#active) if (isRetried(messages) && !slot.slow) retrying++;
    return retrying < concurrency / 2;
  }

  async #carry(messages: readonly Fetched<T>[], slot: Slot): Promise<void> {
    const { publish, handlers } = this.#settings;
    const { topic = '', admission, partition = 0 } = messages[0] ?? {};
    // A topic's own time limit holds for each of its messages, and the call must not end before that.
    const ownMs = (handlers?.get(topic)?.timeoutMs ?? 0) * messages.length;
    const publishTimeoutMs = Math.min(MAX_TIMER_MS, this.#settings.publishTimeoutMs + ownMs);
    const limit = linkSignals();
    const timer = this.#deadlines.setTimer(publishTimeoutMs, () => {
      const what = handlers === undefined ? 'publish' : `the handler of ${describeValue(topic)}`;
      limit.abort(new DeadlineError(publishTimeoutMs, what));
    });
    const unwatch = onAbort(admission?.signal, () => {
      limit.abort(new LeaseLostError([partition]));
    });
    const call: Call<T> = { messages, deadline: limit, slot };
    this.#active.add(call);
    const judge = new CallJudge(messages, this.#policyOf(messages[0]));
    const notes = this.#store.crashes?.notesOn(messages);
    const report = (fetched: Fetched<T> | undefined, outcome: PublishOutcome): void => {
      const verdict = fetched && verdictOn(judge, fetched, outcome);
      if (fetched === undefined || verdict === undefined) return;
      notes?.end(fetched, !limit.signal.aborted && verdict.do !== 'release');
      if (verdict.do === 'ack') this.#publishes.regains(fetched.topic);
      else if (verdict.do !== 'release' && !isWaiting(verdict.error)) {
        // Another relay may make the next attempt, and a dead letter has none.
        const lapsesAfterMs = (verdict.do === 'retry' ? verdict.delayMs : 0) + publishTimeoutMs + OVERDUE_MS;
        this.#publishes.lacks(fetched.topic, verdict.error, { lapsesAfterMs });
      }
      this.#verdicts.push({ fetched, verdict });
      void this.#write();
    };
    const last = messages.at(-1);
    let rest: PublishOutcome = 'skipped';
    const checkLease = (): void => this.#store.checkLease?.();
    try {
      checkLease();
      limit.signal.throwIfAborted();
      const published = publish(
        messages.map(({ message }) => message),
        limit.signal,
        (index, outcome) => {
          report(messages[index], outcome);
        },
        {
          before(index) {
            checkLease();
            return limit.signal.aborted ? undefined : notes?.begin(index).then(checkLease);
          },
          mayBegin: () =>
            !this.#isWindingDown &&
            (last && this.#store.mayBegin?.(last)) !== false &&
            admission?.isValid() !== false,
          admission,
        },
      );
      // A publisher that ignores its signal is left alone: whatever it still sends arrives twice, in order.
      await abortable(published, limit.signal);
    } catch (error) {
      const ours = error instanceof LeaseLostError || error instanceof RelayClosedError;
      if (!ours) rest = { failed: error };
    }
    for (const message of judge.unjudged()) report(message, rest);
    timer.cancel();
    unwatch();
    admission?.cancel();
    if (notes !== undefined) await notes.written;
    this.#active.delete(call);
    slot.leave();
    this.#checkIdle();
  }

  /** Writes verdicts down until there are none. While the database is away it keeps trying, until the relay closes. */
  async #write(): Promise<void> {
    if (this.#writing) return;
    this.#writing = true;
    const { runtime, failures } = this.#settings;
    const delays = backoff(runtime, { minMs: 20, maxMs: 1_000 });
    // Verdicts that come in the same turn share the statement.
    await Promise.resolve();
    while (this.#verdicts.length > 0) {
      const judged = this.#verdicts;
      this.#verdicts = [];
      let refused: Settlement<T>['refused'] = [];
      try {
        const startedAt = runtime.monotonic();
        const settlement = await this.#store.settle(judged);
        ({ refused } = settlement);
        delays.reset();
        this.#writes.succeeded();
        this.#announce(judged, settlement.fenced, runtime.monotonic() - startedAt);
      } catch (error) {
        this.#writes.failed(error);
        failures.error('settle', error);
        if (this.#closing?.aborted !== true) {
          this.#verdicts = [...judged, ...this.#verdicts];
          await sleep(runtime, delays.nextMs(), { signal: this.#closing, keepAlive: true }).catch(
            () => undefined,
          );
          continue;
        }
      }
      const held = new Set(refused.map(({ fetched }) => fetched));
      for (const { fetched, error } of refused) this.#holdBack(fetched, error);
      this.#inFlight.settle(judged.map(({ fetched }) => fetched).filter((fetched) => !held.has(fetched)));
      this.#onSettled();
    }
    this.#writing = false;
    this.#checkIdle();
  }

  /** The database refuses the verdict on a message. Its key waits as after a failure; nothing else does. */
  #holdBack(fetched: Fetched<T>, error: unknown): void {
    const { runtime, failures } = this.#settings;
    failures.error('settle', error);
    runtime.setTimer(this.#policyOf(fetched).delayMs(fetched.attempts + 1), () => {
      this.#inFlight.settle([fetched]);
      this.#onSettled();
    });
  }

  #announce(judged: readonly Judged<T>[], fenced: number, durationMs: number): void {
    const { owner, failures, handlers } = this.#settings;
    if (outboxEvents.settled.active) {
      const count = (what: string): number => judged.filter(({ verdict }) => verdict.do === what).length;
      const [published, failed, dead] = [count('ack'), count('retry'), count('bury')];
      outboxEvents.settled.publish({ owner, published, failed, dead, fenced, durationMs });
    }
    failures.messages(
      judged.flatMap(({ fetched, verdict }) => {
        if (verdict.do !== 'retry' && verdict.do !== 'bury') return [];
        const { topic, key, message } = fetched;
        const attempts = attemptsAfter(fetched, verdict);
        const retryAfterMs = verdict.do === 'retry' ? verdict.delayMs : undefined;
        return [{ id: message.id, topic, key, attempts, error: verdict.error, retryAfterMs }];
      }),
      handlers === undefined ? 'publisher' : 'handlers',
    );
  }

  #checkIdle(): void {
    const busy = this.#active.size + this.#verdicts.length > 0 || !this.#waiting.isEmpty;
    if (this.#closing !== undefined && !busy && !this.#writing) this.#idle.resolve();
  }
}
