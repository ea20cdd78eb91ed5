import { deferred, type Deferred, describeError, retry } from '@quorate/runtime';
import { stackTraceOf, UnstorableValueError } from '@quorate/runtime/internal';
import type { SqlTransaction } from '@quorate/sql';
import { afterLostLeases, hasNoteOf, type Verdict, withNoteOf, withoutNoteOf } from '../core/lost-leases.js';
import {
  isSagaOver,
  type SagaClaim,
  type SagaOp,
  type SagaOrder,
  type SagaRecord,
  type StepRecord,
  type StepResult,
} from '../core/saga.js';
import { sagaOutcomeOf, stepValues } from '../definition/outcome.js';
import type { AnySaga } from '../definition/saga.js';
import type { StepLimits } from '../definition/step.js';
import { BranchRefused, DefinitionMismatchError, SuspendedError } from '../errors.js';
import { markOfLast, messageOf, readMail, type StoredMessage } from '../stores/mail.js';
import { hasPages, joinPages, pagedRecord, Pager, rememberingReader, withSteps } from '../stores/pages.js';
import { type ClaimedInstance, type EndHook, isPaged, type StoreRow, UNSTORABLE } from '../stores/store.js';
import { inputOf, type StoredOutput, storedOutput } from '../values.js';
import type { StuckEvent } from '../events.js';
import { afterReopening } from './history.js';
import { isOfOneAmongSeveral } from '../participant/attempt-calls.js';
import { conflictIn, isConflictText } from '../participant/error-kinds.js';
import { retryTerms } from './retry-policy.js';
import { Run, type RunHost, type Saved } from './run.js';

/** An attempt at a step. */
export interface StepAttempt {
  readonly op: SagaOp;
  readonly name: string;
  /** Counts from 1. */
  readonly attempt: number;
  readonly limits: StepLimits;
  /** The step as it was before this attempt. */
  readonly known: StepRecord | undefined;
}

/** A saga in the hands of one coordinator, declared or a function: loading, mail, failed attempts and writes. */
export abstract class StepRun<Definition extends AnySaga> extends Run {
  protected readonly definition: Definition;
  protected readonly mail: StoredMessage[];
  #pager: Pager | undefined;
  /** The record of a saga whose watched steps wait for their turn, or for their note to be stored. */
  #waiting: SagaRecord | undefined;
  /** Resolves when the steps that this run has noted have returned. */
  #returned: Deferred<void> | undefined;
  /** The last row that was made after they had returned. */
  #rowWithoutNotes: StoreRow | undefined;

  constructor(host: RunHost, instance: ClaimedInstance, definition: Definition, claimedAt: number) {
    super(host, instance, claimedAt);
    this.definition = definition;
    this.mail = readMail(instance.mail);
  }

  /** Goes on from the durable state. */
  protected abstract resume(record: SagaRecord, claim: SagaClaim): void;

  /** Messages came in, with these orders among them. */
  protected abstract onMail(orders: readonly SagaOrder[]): void;

  protected abstract onLate(): void;

  /** The row for a hand-over after `resume`; undefined if this run has learned nothing. */
  protected abstract handOverSteps(): StoreRow | undefined;

  override get mailCount(): number {
    return this.mail.length;
  }

  override start(): void {
    this.point('claimed');
    if (hasPages(this.instance.record)) void this.#load();
    else this.#start(joinPages(this.instance.record) as SagaRecord);
  }

  override receive(mail: string): void {
    // The answer to a renewal may be older than what a write has told since.
    const news = readMail(mail).slice(this.mail.length);
    if (news.length === 0) return;
    this.mail.push(...news);
    this.onMail(news.flatMap((message) => message.order ?? []));
  }

  protected override handOverRow(): StoreRow | undefined {
    return this.#waiting === undefined ? this.handOverSteps() : this.row('retry', this.#waiting, 0);
  }

  protected override lastMessage(): string {
    return markOfLast(this.mail);
  }

  /** Calls the user's code within an attempt, unless a rate limit makes the step wait. */
  protected limited(
    limits: StepLimits,
    known: StepRecord | undefined,
    [signal, progress]: readonly [AbortSignal, () => void],
    work: () => Promise<StepResult>,
  ): Promise<StepResult> {
    const input = (): unknown => inputOf(this.instance);
    const refusals = known?.throttled ?? 0;
    return this.host.rateLimits.run({ limits, refusals, gid: this.id, input, signal, progress }, work);
  }

  /** Reports the error of an attempt, and says what it means. `repeated` is whether another attempt follows a failure. */
  protected failed(call: StepAttempt, thrown: unknown, repeated: boolean): StepResult {
    const { op, name, attempt } = call;
    const conflict = conflictIn(thrown);
    const error = conflict ?? thrown;
    const refused = op === 'run' && (error instanceof BranchRefused || error instanceof SuspendedError);
    const { name: definition } = this.definition;
    if (op === 'run' && (error instanceof UnstorableValueError || conflict !== undefined)) {
      this.host.failures.unstorable(this.id, definition, name, error);
      return { outcome: 'unstorable', error: describeError(error) };
    }
    const terms = retryTerms(this.host.runtime, call, error, this.nowMs());
    const goesOn = terms.isFinal !== true && (repeated || terms.usesAttempt === false);
    if (!refused && !this.isStopped())
      this.host.failures.attempt({ id: this.id, definition, branch: name, op, attempt, error }, goesOn);
    const stack = refused ? undefined : stackTraceOf(error);
    const isPartial = refused && isOfOneAmongSeveral(error);
    return {
      outcome: refused ? 'refused' : 'failed',
      error: describeError(error),
      ...terms,
      isPartial,
      stack,
    };
  }

  /** The payload of a signal as the result of a wait; undefined if `parse` refuses it. */
  protected payloadOf(
    message: StoredMessage,
    name: string,
    parse: ((payload: unknown) => unknown) | undefined,
  ): StoredOutput | undefined {
    try {
      const payload = messageOf(message).signal?.payload;
      const parsed = parse?.(payload);
      // A `parse` that only asserts returns nothing.
      return storedOutput(`the result of ${name}.parse`, parsed === undefined ? payload : parsed);
    } catch (error) {
      this.report('signal', error);
      return undefined;
    }
  }

  /** Writes a row that was made of `record`. After a pause or the end, this run is over. */
  protected async write(row: StoreRow, record: SagaRecord, hook?: EndHook): Promise<Saved> {
    const { why } = row;
    if (why === 'end') this.endDeadline();
    this.point(why === 'decision' ? 'deciding' : why === 'retry' ? 'pausing' : 'ending');
    const result = await this.save(row, hook);
    if (this.isStopped()) return 'stopped';
    if (typeof result === 'string') return result;
    if (this.#stuckStatus(record) === undefined)
      this.host.failures.runs.movedOn(this.definition.name, this.id);
    if (why !== 'decision') this.#returned?.resolve();
    if (why === 'decision') {
      this.decided(row, result.mail);
    } else if (why === 'retry') {
      this.point('paused');
      this.#reportStuck(record);
      this.end({ how: 'paused', delayMs: result.mail === undefined ? row.delayMs : 0 });
    } else {
      this.point('ended');
      this.end({ how: 'ended', outcome: () => sagaOutcomeOf(this.instance, record) });
    }
    return result;
  }

  /** A decision is durable. */
  protected decided(row: StoreRow, mail: string | undefined): void {
    this.#pager?.stored(row);
    if (row === this.#rowWithoutNotes) this.#returned?.resolve();
    this.point('decided');
    // The mail comes first: the saga may pause next, and its row then says that all mail is known.
    if (mail !== undefined) this.receive(mail);
  }

  /** In the paged format, `record` needs only the steps that changed, and for a pause those that are open. */
  protected row(why: StoreRow['why'], record: SagaRecord, untilMs: number): StoreRow {
    const common = {
      id: this.id,
      fence: this.fence,
      why,
      error: this.instanceError ?? unstorableIn(record),
      mailCount: this.mail.length,
    };
    const pack = (whole: SagaRecord): Pick<StoreRow, 'record' | 'page' | 'morePages'> =>
      this.#pager?.pack(whole) ?? { record: whole };
    if (why !== 'retry') {
      const row = { ...common, ...pack(record), attempts: 1, delayMs: why === 'end' ? 0 : this.host.leaseMs };
      if (this.#returned !== undefined && !hasNoteOf(this.fence, record)) this.#rowWithoutNotes = row;
      return row;
    }
    const { attempts } = this.instance;
    // Sagas that wait are as good as new; those that failed let others go first while places are scarce.
    const claims = this.instanceError === undefined ? failuresIn(record) : (record.claims ?? attempts);
    // A deadline that had passed at the claim was dealt with: after the pivot the saga goes on.
    const dueMs =
      record.status === 'running' && this.instance.remainingMs > 0
        ? Math.min(untilMs, this.nowMs() + this.untilDeadlineMs())
        : untilMs;
    return {
      ...common,
      ...pack({ ...(this.#returned === undefined ? record : withoutNoteOf(this.fence, record)), claims }),
      attempts: this.instanceError === undefined ? claims : attempts,
      delayMs: Math.max(0, dueMs - this.nowMs()),
    };
  }

  /** Leaves the steps that the saga was begun with out of all further writes. Only for one that has never written. */
  protected forgetSteps(): void {
    const empty: SagaRecord = { status: 'running', steps: {} };
    this.#pager = new Pager(pagedRecord(empty), empty, this.host.store.maxPageCharacters);
  }

  /** The next attempt at what concerns the saga as a whole. */
  protected retryAtMs(): number {
    return this.nowMs() + this.retryMs(this.instance.attempts, { minMs: 100, maxMs: 60_000 });
  }

  /** The user's hook for this end. */
  protected hookOf(record: SagaRecord): EndHook | undefined {
    const hook = this.definition.hooks[record.status === 'completed' ? 'completed' : 'compensated'];
    return hook === undefined ? undefined : (tx) => hook(tx, sagaOutcomeOf(this.instance, record));
  }

  /** Reads the messages that have come in. */
  protected async readMail(tx?: SqlTransaction): Promise<void> {
    const [own] = await this.host.store.find({ ids: [this.id], limit: 1 }, tx);
    if (own !== undefined) this.receive(own.mail);
  }

  /** Like `readMail`, but it tries until it succeeds or the run stops. Never rejects. */
  protected async refreshMail(): Promise<void> {
    await this.#retryRead(() => this.readMail());
  }

  async #load(): Promise<void> {
    const { store } = this.host;
    const loaded = await this.#retryRead(() => withSteps(store, this.instance, rememberingReader(store)));
    if (loaded !== undefined && !this.isStopped()) this.#start(loaded.record as SagaRecord);
  }

  /** Resolves with undefined if the run stops first. */
  #retryRead<T>(read: () => Promise<T>): Promise<T | undefined> {
    return retry(this.host.runtime, read, {
      minMs: 50,
      maxMs: 60_000,
      attempts: Infinity,
      signal: this.stopSignal,
      onRetry: (error) => {
        this.report('load', error);
      },
    }).catch(() => undefined);
  }

  #start(whole: SagaRecord): void {
    const { record: stored, attempts } = this.instance;
    if (isPaged(stored)) this.#pager = new Pager(stored, whole, this.host.store.maxPageCharacters);
    const { name, version, shape } = this.definition;
    const { record: found, sparedDeaths } = afterReopening(whole);
    const { claims = 0, ...record } = found;
    if (this.instance.shape !== shape) {
      const error = new DefinitionMismatchError(this.id, name, version, this.instance.shape);
      this.report('load', error);
      this.instanceError = describeError(error);
      // Lost leases that were not dealt with are left to the right definition.
      const unchanged = { ...record, claims: claims + 1 + sparedDeaths };
      this.writing = this.write(this.row('retry', unchanged, this.retryAtMs()), unchanged);
      return;
    }
    const verdict = afterLostLeases(record, {
      count: Math.max(0, attempts - 1 - claims - sparedDeaths),
      survivors: this.mail.flatMap(({ survivor }) => survivor ?? []),
    });
    if (verdict.watched.length === 0) {
      this.#resume(verdict.record);
      return;
    }
    this.#waiting = verdict.record;
    if (verdict.runsAlone) this.leaveOthers();
    const watch = (): Promise<void> => this.#watch(verdict);
    (verdict.runsAlone ? this.host.quarantine.alone(watch) : watch()).catch((error: unknown) => {
      this.report('load', error);
      this.lose();
    });
  }

  /** Notes this run in the watched steps, runs them, and waits until they have returned; see `core/lost-leases.ts`. */
  async #watch({ record, watched }: Verdict): Promise<void> {
    if (this.isStopped()) return;
    const returned = (this.#returned = deferred());
    const noted = withNoteOf(this.fence, record, watched);
    await (this.writing = this.write(this.row('decision', noted, 0), noted));
    if (!this.isStopped()) {
      this.#waiting = undefined;
      this.#resume(noted);
    }
    const isLost = await Promise.race([returned.promise.then(() => false), this.finished.then(() => true)]);
    if (isLost) this.host.survivors.add(this.id, { fence: this.fence, hadBegun: this.hasInvoked });
  }

  #resume(record: SagaRecord): void {
    const { remainingMs } = this.instance;
    if (record.reason === undefined && remainingMs > 0) {
      this.onDeadline(() => {
        this.onLate();
      });
    }
    this.resume(record, {
      nowMs: this.nowMs(),
      late: remainingMs <= 0,
      orders: this.mail.slice(record.read ?? 0).flatMap((message) => message.order ?? []),
      read: this.mail.length,
    });
  }

  /** The status with which the saga is reported as stuck; undefined if it is not stuck. */
  #stuckStatus(record: SagaRecord): StuckEvent['status'] | undefined {
    const status = unstorableIn(record) === undefined ? record.status : 'stuck';
    if (isSagaOver(status)) return undefined;
    return status === 'stuck' || failuresIn(record) >= this.host.stuckAfter ? status : undefined;
  }

  #reportStuck(record: SagaRecord): void {
    const status = this.#stuckStatus(record);
    if (status === undefined) return;
    const attempts = failuresIn(record);
    const errors = stepValues(record, (step) => step.compensationError ?? step.error);
    if (this.instanceError !== undefined) errors[''] = this.instanceError;
    const { name: definition } = this.definition;
    this.host.failures.stuck({ id: this.id, definition, status, attempts, errors });
  }
}

/** The most failed attempts of a step. */
function failuresIn(record: SagaRecord): number {
  return Math.max(0, ...Object.values(record.steps).map((step) => step.attempts ?? 0));
}

/** The error of a saga that is stuck because a result cannot be stored. */
function unstorableIn(record: SagaRecord): string | undefined {
  const [name, { error = '' } = {}] =
    Object.entries(record.steps).find(([, step]) => step.unstorable === true) ?? [];
  if (name === undefined) return undefined;
  if (isConflictText(error) || error.startsWith('NON_RETRYABLE'))
    return `${UNSTORABLE}: the step ${name} has no result, and waits for a retry or a skip: ${error}`;
  return `${UNSTORABLE}: the step ${name} may have had its effect, and is not repeated; skip it to go on without its result, retry it, or cancel the saga`;
}
