import { errorCode, type ErrorReporter, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';

interface Problem {
  error: Error;
  /** When the subject began to fail, on the monotonic clock. */
  readonly sinceMs: number;
  /** The codes that were reported since then. */
  readonly reported: Set<string | undefined>;
}

/**
 * The reasons why a link cannot reach its peers, at most one for each subject, such as a peer or the medium. The link is
 * `degraded` while there is any. It is never `stalled` by them, because restarting this node does not bring a peer back.
 */
export class LinkProblems<Subject> {
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #health: HealthTracker;
  readonly #open = new Map<Subject, Problem>();

  constructor(runtime: Runtime, report: ErrorReporter) {
    this.#runtime = runtime;
    this.#report = report;
    this.#health = new HealthTracker(runtime, { stalledAfterMs: Number.POSITIVE_INFINITY });
  }

  /** Records a failed attempt. Each error code is reported once, when the subject has been failing for `reportAfterMs`. */
  failed(subject: Subject, error: Error, reportAfterMs = 0): void {
    const nowMs = this.#runtime.monotonic();
    const problem = this.#open.get(subject) ?? { error, sinceMs: nowMs, reported: new Set() };
    problem.error = error;
    this.#open.set(subject, problem);
    this.#health.failed(error);
    if (problem.reported.has(errorCode(error)) || nowMs - problem.sinceMs < reportAfterMs) return;
    problem.reported.add(errorCode(error));
    this.#report(error, 'the link is down');
  }

  solved(subject: Subject): void {
    if (!this.#open.delete(subject)) return;
    const [other] = this.#open.values();
    if (other === undefined) this.#health.succeeded();
    else this.#health.failed(other.error);
  }

  of(subject: Subject): Error | undefined {
    return this.#open.get(subject)?.error;
  }

  health(): Health {
    return this.#health.health();
  }
}
