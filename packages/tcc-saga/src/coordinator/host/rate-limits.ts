/**
 * The rate limits of steps. A step without a permit has not begun: it uses no attempt, and its saga waits in the database as it
 * does before a retry.
 */
import type { ErrorReporter, Runtime, Timer } from '@quorate/runtime';
import {
  type Bucket,
  bucketsOf,
  Limiter,
  type LimitStore,
  Permit,
  type Refusal,
} from '@quorate/sql/internal';
import type { StepResult } from '../../core/saga.js';
import type { StepLimits } from '../../definition/step.js';

/** An attempt, as far as its limits need it. */
export interface LimitedAttempt {
  readonly limits: StepLimits;
  /** How often this step has been refused a permit. */
  readonly refusals: number;
  readonly gid: string;
  readonly input: () => unknown;
  readonly signal: AbortSignal;
  readonly progress: () => void;
}

interface Request {
  readonly buckets: readonly Bucket[];
  /** Gets undefined if the database could not be asked. */
  readonly answer: (answer: Permit | Refusal | undefined) => void;
}

const AFTER_FAILURE_MS = 1_000;
/** Waiting steps come back a little faster than the limit allows, so that no slot stays empty. */
const SPACING = 0.9;
/** The furthest position in the line that a step takes after its first refusal. It doubles with each further one. */
const FIRST_REACH_MS = 5_000;

/** The limiter of one coordinator. Without a database, as in a simulation, nothing is limited. */
export class RateLimits {
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #limiter: Limiter | undefined;
  /** For each bucket, the monotonic time at which the last step that was refused comes back. */
  readonly #lineEnds = new Map<string, number>();
  #requests: Request[] = [];
  #isAsking = false;

  constructor(store: LimitStore | undefined, runtime: Runtime, leaseMs: number, report: ErrorReporter) {
    this.#runtime = runtime;
    this.#report = report;
    this.#limiter = store && new Limiter({ store, runtime, leaseMs, report });
  }

  /** Calls `work` if the step's limits have room. */
  run(attempt: LimitedAttempt, work: () => Promise<StepResult>): Promise<StepResult> {
    const isLimited = this.#limiter !== undefined && attempt.limits.rateLimits.length > 0;
    return isLimited ? this.#run(attempt, work) : work();
  }

  /** Tells the database of the last starts. Never rejects: without that, their slots are free a lease later. */
  async flush(): Promise<void> {
    await this.#limiter?.flush().catch(this.#failed);
  }

  /** Like `flush`, and ends the background work. */
  async close(): Promise<void> {
    await this.#limiter?.close().catch(this.#failed);
  }

  async #run(attempt: LimitedAttempt, work: () => Promise<StepResult>): Promise<StepResult> {
    const { limits, gid, signal, progress } = attempt;
    const buckets = bucketsOf(limits.rateLimits, { gid, input: attempt.input() });
    // The time for asking does not count against the step's own.
    let timer: Timer | undefined;
    const extend = (): void => {
      progress();
      timer = this.#runtime.setTimer(limits.timeoutMs / 2, extend);
    };
    extend();
    const answer = await new Promise<Permit | Refusal | undefined>((resolve) => {
      this.#requests.push({ buckets, answer: resolve });
      void this.#ask();
    });
    timer?.cancel();
    progress();
    if (answer === undefined) return { outcome: 'throttled', retryMs: AFTER_FAILURE_MS };
    if (!(answer instanceof Permit))
      return { outcome: 'throttled', retryMs: this.#placeInLine(answer, attempt.refusals) };
    if (!signal.aborted && answer.isValid()) return answer.run(work);
    answer.cancel();
    return { outcome: 'throttled', retryMs: 0 };
  }

  /** Requests that come during one exchange with the database share the next. Never rejects. */
  async #ask(): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    while (this.#requests.length > 0) {
      const requests = this.#requests;
      this.#requests = [];
      const answers = await this.#limiter?.take(requests.map(({ buckets }) => buckets)).catch(this.#failed);
      for (const [id, endsAt] of this.#lineEnds)
        if (endsAt < this.#runtime.monotonic()) this.#lineEnds.delete(id);
      for (const [index, { answer }] of requests.entries()) answer(answers?.[index]);
    }
    this.#isAsking = false;
  }

  /**
   * Spreads the steps that wait over time, so that a long line is not read again for each free slot. The steps ahead may be cancelled
   * in any process. So a step stays away only about as long as it has waited already, and takes no position beyond that.
   */
  #placeInLine({ bucket: { id, limit, perMs }, waitMs }: Refusal, refusals: number): number {
    const now = this.#runtime.monotonic();
    const spacingMs = (SPACING * perMs) / limit;
    const reachMs = Math.max(FIRST_REACH_MS, spacingMs) * 2 ** refusals;
    const endsAt = Math.max(now + waitMs, (this.#lineEnds.get(id) ?? -Infinity) + spacingMs);
    if (endsAt > now + waitMs + reachMs)
      return Math.ceil(waitMs + (reachMs * (1 + this.#runtime.random())) / 2);
    this.#lineEnds.set(id, endsAt);
    return Math.ceil(endsAt - now);
  }

  readonly #failed = (error: unknown): undefined => {
    this.#report(error, 'asking for the rate limits of steps failed, and will be repeated');
  };
}
