import type { Lease, Locks, Work } from '@quorate/distributed-lock';
import { once } from '@quorate/distributed-lock/cron';
import {
  type ErrorReporter,
  functionOption,
  identifierOption,
  integerOption,
  optionNames,
  QuorateError,
  type Runtime,
} from '@quorate/runtime';
import { type Loop, startLoop } from '@quorate/runtime/internal';

/** A job that runs on one replica at each tick. For a calendar, call `once` from a scheduler such as node-cron. */
export interface Job {
  /**
   * The time between two ticks, at least a second. Ticks are its multiples since the Unix epoch, so all replicas agree on
   * them. Their clocks may differ by half of it, and by ten minutes at most. A tick is left out if no replica runs at its
   * time, or if the last one is still at work.
   */
  readonly everyMs: number;
  /** Its failure is reported, and the next tick comes as usual. The signal aborts if the job's lock is lost. */
  readonly run: Work<Lease, unknown>;
}

const MAX_SKEW_MS = 600_000;
const START_WITHIN_MS = 60_000;

/** Starts jobs at their ticks. */
export class Schedule {
  readonly #jobs: readonly (readonly [string, Job])[];
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  /** Ticks up to this time are done. */
  #doneMs: number;
  #loop: Loop | undefined;

  constructor(jobs: Readonly<Record<string, Job>>, runtime: Runtime, report: ErrorReporter) {
    this.#jobs = Object.entries(jobs);
    for (const [name, job] of this.#jobs) {
      identifierOption('name of a job', name);
      optionNames(`jobs.${name}`, job, { everyMs: true, run: true });
      integerOption(`jobs.${name}.everyMs`, job.everyMs, { min: 1_000 });
      functionOption(`jobs.${name}.run`, job.run);
    }
    this.#runtime = runtime;
    this.#report = report;
    this.#doneMs = runtime.now();
  }

  /** The time until the next tick of any job. */
  untilNextMs(): number {
    const nextMs = Math.min(...this.#jobs.map(([, job]) => tickAfter(this.#doneMs, job)));
    return Math.max(0, nextMs - this.#runtime.now());
  }

  /** Runs the jobs whose tick has come. Never rejects. */
  async runDue(locks: Locks): Promise<void> {
    const nowMs = this.#runtime.now();
    const due = this.#jobs.filter(([, job]) => tickAfter(this.#doneMs, job) <= nowMs);
    this.#doneMs = Math.max(this.#doneMs, nowMs);
    await Promise.all(
      due.map(([name, { everyMs, run }]) =>
        once(locks, name, run, { atLeastMs: Math.min(Math.floor(everyMs / 2), MAX_SKEW_MS) }).catch(
          (error: unknown) => {
            this.#report(error, `the job "${name}" failed`);
          },
        ),
      ),
    );
  }

  start(locks: Locks): void {
    if (this.#loop !== undefined) return;
    this.#doneMs = this.#runtime.now();
    this.#loop = startLoop({
      runtime: this.#runtime,
      what: 'starting jobs',
      report: this.#report,
      turnTimeoutMs: 1_000,
      turn: () => {
        // A long job must not hold up the others.
        void this.runDue(locks);
        return Promise.resolve(this.untilNextMs());
      },
    });
  }

  /** Begins no further tick. */
  async stop(): Promise<void> {
    await this.#loop?.stop(0);
  }
}

/** Reports once that jobs wait for a start. */
export interface StartReminder {
  /** Reports now, unless it has reported or was cancelled. */
  remind(): void;
  cancel(): void;
}

/** Reports the jobs `names` after a minute, unless it is cancelled first. */
export function startReminder(
  names: readonly string[],
  runtime: Runtime,
  report: ErrorReporter,
): StartReminder {
  let timer = names.length === 0 ? undefined : runtime.setTimer(START_WITHIN_MS, remind);
  function cancel(): void {
    timer?.cancel();
    timer = undefined;
  }
  function remind(): void {
    if (timer === undefined) return;
    cancel();
    const advice = 'with start: false, call start(); or leave out the option jobs, and call once(name, run)';
    report(new QuorateError('JOBS_NOT_STARTED', advice), `these jobs do not run: ${names.join(', ')}`);
  }
  return { remind, cancel };
}

function tickAfter(timeMs: number, { everyMs }: Job): number {
  return (Math.floor(timeMs / everyMs) + 1) * everyMs;
}
