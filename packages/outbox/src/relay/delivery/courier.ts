/**
 * Carries messages to their handlers or the publisher, and the verdicts back to the source.
 *
 *     accept ──▶ CallQueue ──a slot──▶ Call ──▶ VerdictWriter
 *        └─────▶ suspects of a crash ──a slot, and the Quarantine──▶ Call
 */
import { deadline, deferred, errorCode, type Health, onAbort } from '@quorate/runtime';
import { Deadlines, type DrainLimit, Quarantine, worstHealth } from '@quorate/runtime/internal';
import { CallJudge, type InFlight, type Verdict } from '../../core/delivery.js';
import { LeaseLostError, RelayClosedError } from '../../errors.js';
import type { Fetched } from '../../store-contracts/relay-store.js';
import type { RelaySettings } from '../options/relay-options.js';
import { Call, type CallHost } from './call.js';
import { CallQueue, type Turn } from './call-queue.js';
import type { CrashWatch } from './crash-watch.js';
import { PausedRuns } from './paused-runs.js';
import type { StartLog } from './start-log.js';
import type { TopicSlots } from './topic-slots.js';
import { type VerdictSink, VerdictWriter } from './verdict-writer.js';

/** The source of the messages, as the courier sees it. */
export interface MessageSource<T extends object> extends VerdictSink<T> {
  /** Drops or recalls the calls whose lease has run out by the clock. */
  checkLease?(): void;
  /** Whether the handler of this message may begin. */
  mayBegin?(fetched: Fetched<T>): boolean;
  /** Called when messages have left the flight, or a slot waits for a read. */
  onRoom(): void;
  readonly crashes?: CrashWatch<T> | undefined;
  readonly starts?: StartLog<T>;
}

/** A handler that has run for this long is slow. */
const SLOW_MS = 1_000;

/** A message is in flight from `accept` until its verdict is written, or until it is forgotten without a call. */
export class Courier<T extends object> {
  readonly queue: CallQueue<T>;
  readonly verdicts: VerdictWriter<T>;
  readonly #settings: RelaySettings<T>;
  readonly #source: MessageSource<T>;
  readonly #inFlight: InFlight<Fetched<T>>;
  readonly #slots: TopicSlots;
  readonly #host: CallHost<T>;
  readonly #quarantine: Quarantine;
  readonly #pausedRuns = new PausedRuns<T>();
  /** The suspects that wait for a slot. */
  readonly #suspects = new Set<Fetched<T>>();
  /** The calls that have a slot, each with the function that says that it is judged. */
  readonly #calls = new Map<Call<T>, () => void>();
  readonly #idle = deferred();
  /** A drain that has stopped taking work is `windingDown`. */
  #state: 'open' | 'windingDown' | 'closing' = 'open';
  #isPumping = false;

  constructor(
    settings: RelaySettings<T>,
    source: MessageSource<T>,
    inFlight: InFlight<Fetched<T>>,
    slots: TopicSlots,
  ) {
    const [pump, onRoom] = [(): void => this.#pump(), (): void => source.onRoom()];
    this.#settings = settings;
    this.#source = source;
    this.#inFlight = inFlight;
    this.#slots = slots;
    this.queue = new CallQueue(settings, slots, inFlight, onRoom);
    this.verdicts = new VerdictWriter(settings, source, inFlight, onRoom);
    this.#quarantine = new Quarantine(settings.runtime, pump);
    slots.onFree(pump);
    this.#host = {
      settings,
      deadlines: new Deadlines(settings.runtime),
      starts: source.starts,
      checkLease: () => source.checkLease?.(),
      isStopping: () => this.#state !== 'open',
      mayBegin: (fetched) =>
        this.#state === 'open' &&
        // The number of slots may have been lowered since the call got its own.
        slots.running(fetched.topic) <= slots.sizeOf(fetched.topic) &&
        source.mayBegin?.(fetched) !== false &&
        fetched.admission?.isValid() !== false,
      refusalOf: (fetched) => slots.refusalOf(fetched.message) ?? this.#pausedRuns.refusalOf(fetched),
      batches: this.queue.batches,
      onHandled: (topic, count, begunAt, endedAt) => this.queue.finished(topic, count, begunAt, endedAt),
      onVerdict: (fetched, verdict) => this.#onVerdict(fetched, verdict),
      onJudged: (call) => this.#calls.get(call)?.(),
    };
  }

  get isClosing(): boolean {
    return this.#state === 'closing';
  }

  /** Whether no call has a slot, apart from those that run after their abort. */
  get isIdle(): boolean {
    return this.#calls.size === 0;
  }

  /** Whether calls may begin, so that it is worth reading for them. */
  get isOpen(): boolean {
    return this.#state === 'open' && this.#quarantine.isOpen;
  }

  /** The topics with a handler that has been running for more than a second. */
  slowTopics(): string[] {
    return [...new Set(this.#slowCalls().flatMap(({ current }) => current?.topic ?? []))];
  }

  /** Makes room by skipping the messages that wait behind slow handlers. Returns whether there is such a handler. */
  shortenSlowCalls(): boolean {
    const slow = this.#slowCalls();
    for (const call of slow) call.shorten();
    return slow.length > 0;
  }

  health(): Health {
    return worstHealth(this.#slots.health(), this.verdicts.health());
  }

  /** Takes calls whose messages were admitted as in flight. */
  accept(calls: readonly (readonly Fetched<T>[])[]): void {
    const now = this.#settings.runtime.monotonic();
    for (const call of calls) this.queue.add(this.#withoutSuspects(this.#withoutReplaced(call)), now);
    this.#pump();
  }

  /** Takes back those of the messages that have not begun. */
  recall(messages: Iterable<Fetched<T>>): void {
    const recalled = new Set(messages);
    this.#stopWaiting((fetched) => recalled.has(fetched));
  }

  /** Ends the work on messages whose lease is lost. */
  drop(messages: Iterable<Fetched<T>>): void {
    const lost = new Set(messages);
    for (const call of this.#calls.keys()) {
      const gone = new Set(call.messages.flatMap((one) => (lost.has(one) ? one.partition : [])));
      if (gone.size > 0) call.abort(new LeaseLostError([...gone]));
    }
    this.recall(lost);
  }

  /** Reports that the process was paused for a whole lease, and counts that against the handlers that ran. */
  notePause(): void {
    const { failures, leaseMs } = this.#settings;
    const running = [...this.#calls.keys()].flatMap(({ current }) => current ?? []);
    for (const call of this.#calls.keys()) call.singleOut();
    if (running.length > 0)
      failures.report(this.#pausedRuns.note(running, leaseMs), 'another relay may repeat running handlers');
  }

  /** Begins no handler after the stop of a drain, and aborts the running ones at its cut-off. The result undoes this. */
  windDownAt({ stop, cutOff, drainMs }: DrainLimit): () => void {
    const detachStop = onAbort(stop, () => {
      if (this.#state === 'open') this.#state = 'windingDown';
      this.#pump();
    });
    const detachCutOff = onAbort(cutOff, () => this.#abortAll(drainMs));
    return () => {
      detachStop();
      detachCutOff();
      if (this.#state === 'windingDown') this.#state = 'open';
    };
  }

  /** Begins no more handlers, lets the running ones end, aborts them after `drainMs`, and writes down their verdicts. */
  async close(drainMs: number): Promise<void> {
    this.#state = 'closing';
    this.#pump();
    using drain = deadline(this.#settings.runtime, drainMs);
    onAbort(drain.signal, () => this.#abortAll(drainMs));
    if (this.isIdle) this.#idle.resolve();
    await this.verdicts.close(this.#idle.promise, drain.signal);
    this.#host.deadlines.clear();
  }

  /** Starts every call that can get a slot. */
  #pump(): void {
    // A call that starts may end at once, and free its slot.
    if (this.#isPumping) return;
    this.#isPumping = true;
    if (this.#state !== 'open') {
      this.#stopWaiting(() => true);
      this.queue.clear();
      for (const call of this.#calls.keys()) call.abortIfDeferred();
    }
    for (const suspect of this.#suspects) {
      const lane = this.queue.laneOf(suspect);
      if (this.#slots.freeFor(lane) === 0) continue;
      this.#suspects.delete(suspect);
      void this.#carry({ messages: [suspect], slot: this.#slots.take(lane) }, 'alone');
    }
    for (let turn; this.isOpen && (turn = this.queue.next()) !== undefined;)
      void this.#carry(turn, 'together');
    this.#isPumping = false;
  }

  /** The life of a call. It holds its slot until the user's code has really ended. */
  async #carry({ messages, slot, end }: Turn<T>, company: 'alone' | 'together'): Promise<void> {
    const call = new Call(messages, this.#source.crashes?.notesOn(messages), this.#host);
    const judged = deferred();
    this.#calls.set(call, judged.resolve);
    let ended = judged.promise;
    const run = (): Promise<void> => {
      ended = call.run();
      return judged.promise;
    };
    if (company === 'alone') void this.#quarantine.alone(run);
    else {
      this.#quarantine.enter();
      void run();
    }
    await judged.promise;
    if (call.notes !== undefined) await call.notes.written;
    if (company === 'together') this.#quarantine.leave();
    this.#calls.delete(call);
    end?.();
    if (this.isClosing && this.isIdle) this.#idle.resolve();
    const { current } = call;
    // The next retry may begin in another slot.
    if (current !== undefined) this.#pump();
    if (current === undefined) slot.release();
    else await this.#slots.keepUntil(ended, slot, current.message, call.hasTimedOut);
    // Otherwise the write of the verdicts is still to come, and says so.
    if (current !== undefined || call.notes !== undefined) this.#source.onRoom();
  }

  #onVerdict(fetched: Fetched<T>, verdict: Verdict): void {
    const { topic } = fetched;
    if (verdict.do !== 'release') this.queue.batches.forget(fetched);
    if (verdict.do === 'ack') this.queue.rests.accepted(topic);
    else if (verdict.do === 'retry' && errorCode(verdict.error) === 'NO_SUBSCRIBER')
      if (this.#settings.handlers?.get(topic)?.isSender === true) this.queue.rest(topic);
    this.verdicts.add(fetched, verdict, verdict.do === 'ack' && this.queue.hasBacklog(topic));
  }

  #slowCalls(): Call<T>[] {
    const { runtime, handlers } = this.#settings;
    const before = runtime.monotonic() - SLOW_MS;
    return handlers === undefined ? [] : [...this.#calls.keys()].filter(({ begunAt }) => begunAt <= before);
  }

  #abortAll(drainMs: number): void {
    for (const call of this.#calls.keys()) call.abort(new RelayClosedError(drainMs));
  }

  #stopWaiting(matches: (fetched: Fetched<T>) => boolean): void {
    const suspects = [...this.#suspects].filter(matches);
    for (const suspect of suspects) {
      this.#suspects.delete(suspect);
      suspect.admission?.cancel();
    }
    this.#inFlight.settle(suspects);
    this.queue.remove(matches);
    for (const call of this.#calls.keys()) if (call.messages.some(matches)) call.shorten();
  }

  /** Acknowledges the messages of a call that later ones replace, and returns the others. */
  #withoutReplaced(call: readonly Fetched<T>[]): readonly Fetched<T>[] {
    if (!call.some(({ isReplaced }) => isReplaced)) return call;
    for (const fetched of call) if (fetched.isReplaced) this.verdicts.add(fetched, { do: 'ack' });
    return call.filter(({ isReplaced }) => !isReplaced);
  }

  /** Ends a call before its first suspect of a crash, or sets that aside if it comes first. The rest is fetched again. */
  #withoutSuspects(call: readonly Fetched<T>[]): readonly Fetched<T>[] {
    const at = call.findIndex((fetched) => this.#source.crashes?.isSuspect(fetched));
    const suspect = call[at];
    if (suspect === undefined) return call;
    this.#inFlight.settle(call.slice(Math.max(1, at)));
    if (at === 0 && !this.#buryIfGuilty(suspect)) this.#suspects.add(suspect);
    return call.slice(0, at);
  }

  /** Makes a dead letter of a message that has ended too many processes, and returns whether it is one. */
  #buryIfGuilty(fetched: Fetched<T>): boolean {
    const notes = this.#source.crashes?.notes;
    const failed = notes?.verdictOn(fetched.message);
    const { policy } = this.#settings.handlers?.get(fetched.topic) ?? this.#settings;
    const verdict =
      failed && new CallJudge([fetched], policy).judge(fetched, { failed, retryAfterMs: Infinity });
    if (verdict === undefined) return false;
    fetched.admission?.cancel();
    this.verdicts.add(fetched, verdict);
    void notes?.end(fetched.message, true);
    return true;
  }
}
