/** The sleeps of a function saga, and its waits for signals. */
import { NEVER_MS, type StepRecord, without } from '../core/saga.js';
import { isWait, type StepTable } from '../core/step-table.js';
import type { Asked } from '../function/asked.js';
import { repeatsIn, type StoredMessage } from '../stores/mail.js';
import type { StoredOutput } from '../values.js';

/** Checks a signal for a wait; undefined if it does not fit. */
type Accept = (
  message: StoredMessage,
  name: string,
  parse: ((payload: unknown) => unknown) | undefined,
) => StoredOutput | undefined;

/** Ends waits from the mail and the clock. */
export class Waits {
  /** The positions of the messages that a wait has taken or refused. */
  readonly taken: Set<number> = new Set<number>();
  readonly #table: StepTable;
  readonly #asked: ReadonlyMap<string, Asked>;
  readonly #mail: readonly StoredMessage[];
  readonly #accept: Accept;

  constructor(
    table: StepTable,
    asked: ReadonlyMap<string, Asked>,
    mail: readonly StoredMessage[],
    accept: Accept,
  ) {
    this.#table = table;
    this.#asked = asked;
    this.#mail = mail;
    this.#accept = accept;
    for (const { message } of table.steps.values()) if (message !== undefined) this.taken.add(message);
  }

  /** Stores the intent of a wait, drops one that lost a race, or takes it up again. */
  update({ name, request, isAbandoned }: Asked, nowMs: number): void {
    const untilMs = request.waitMs === undefined ? NEVER_MS : nowMs + request.waitMs;
    const step = this.#table.steps.get(name);
    if (step === undefined)
      this.#table.set(name, { state: 'running', begunMs: nowMs, ...request.traits, untilMs });
    else if (step.dropped === true && !isAbandoned)
      this.#table.set(name, { ...without(step, 'dropped'), state: 'running' });
    if (isAbandoned && this.#table.open.has(name)) this.#table.drop(name);
  }

  /**
   * Ends one wait at most, because its outcome may decide a race against the others. Signals and time limits count in the order in
   * which they happened, however late a coordinator looks. Only signals up to `signalsMs` count, and limits up to `limitsMs`.
   */
  endOne(nowMs: number, signalsMs: number, limitsMs: number): boolean {
    const waits = this.#wanted();
    const [first] = waits.toSorted((a, b) => a.untilMs - b.untilMs);
    const latestMs = Math.min(
      signalsMs,
      ...waits.map(({ untilMs, step }) => Math.max(untilMs, step.begunMs)),
    );
    const end = (name: string, step: StepRecord, outcome: Partial<StepRecord>): true => {
      this.#table.set(name, { ...step, state: 'done', endedMs: nowMs, ...outcome });
      return true;
    };
    const takers = new Map(waits.toReversed().map((wait) => [wait.asked.request.signal?.name, wait]));
    takers.delete(undefined);
    const mail = takers.size === 0 ? [] : this.#mail;
    const repeats = repeatsIn(mail);
    for (const [at, message] of mail.entries()) {
      const taker = this.taken.has(at) || repeats.has(at) ? undefined : takers.get(message.signal?.name);
      if (taker === undefined) continue;
      if ((message.storedMs ?? 0) > latestMs) break;
      const { name, request } = taker.asked;
      const payload = this.#accept(message, name, request.signal?.parse);
      this.taken.add(at);
      if (payload !== undefined) return end(name, taker.step, { ...payload, message: at });
    }
    return (
      first !== undefined &&
      first.untilMs <= limitsMs &&
      end(first.asked.name, first.step, first.step.kind === 'signal' ? { timedOut: true } : {})
    );
  }

  /** Whether the function waits for a signal. */
  wantsSignal(): boolean {
    return this.#wanted().some(({ step }) => step.kind === 'signal');
  }

  /** The time at which the next wait ends by itself; Infinity if the function waits for none. */
  dueMs(): number {
    return Math.min(...this.#wanted().map(({ untilMs }) => untilMs));
  }

  #wanted(): { readonly asked: Asked; readonly step: StepRecord; readonly untilMs: number }[] {
    return this.#table.openSteps().flatMap(([name, step]) => {
      const asked = isWait(step) ? this.#asked.get(name) : undefined;
      return asked === undefined || asked.watchers === 0
        ? []
        : [{ asked, step, untilMs: step.untilMs ?? NEVER_MS }];
    });
  }
}
