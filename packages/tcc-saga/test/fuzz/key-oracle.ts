// Judges limits with keys from the begins and calls of tasks alone. It knows nothing of lines, permits or claims.

export interface Job {
  readonly serial: number;
  readonly tenant: string;
  readonly user: string;
}

/** A limit as the user wrote it. Without `by` it counts all tasks, and without `perMs` those that run. */
export interface Rule {
  readonly limit: number;
  readonly by?: 'tenant' | 'user';
  readonly perMs?: number;
}

interface Wait {
  readonly job: Job;
  readonly dueMs: number;
  /** The last time at which it had a reason to wait. */
  excusedMs: number;
}

/** The longest time for which a task may wait while all its limits have room. */
const PROMPT_MS = 9_000;

export class KeyOracle {
  readonly violations: string[] = [];
  readonly #now: () => number;
  readonly #waiting = new Map<number, Wait>();
  readonly #withdrawn = new Set<number>();
  readonly #running = new Set<{ readonly job: Job; readonly process: object }>();
  #starts: { readonly job: Job; readonly atMs: number }[] = [];
  #rules: readonly Rule[] = [];
  #excusedUntil = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  get open(): number {
    return this.#waiting.size + this.#running.size;
  }

  deployed(rules: readonly Rule[]): void {
    [this.#rules, this.#starts] = [rules, []];
  }

  /** No task has to start for this time. */
  excuse(forMs: number): void {
    this.#excusedUntil = Math.max(this.#excusedUntil, this.#now() + forMs);
  }

  owed(job: Job, delayMs = 0): void {
    const dueMs = this.#now() + delayMs;
    this.#waiting.set(job.serial, { job, dueMs, excusedMs: dueMs });
  }

  withdrawn({ serial }: Job): void {
    this.#waiting.delete(serial);
    this.#withdrawn.add(serial);
  }

  killed(process: object): void {
    for (const call of this.#running)
      if (call.process === process && this.#running.delete(call)) this.owed(call.job);
  }

  /** Returns the function that ends the call. */
  began(job: Job, process: object): () => void {
    if (this.#isFull(job)) this.#fault(job, 'passed a limit');
    if (this.#withdrawn.has(job.serial)) this.#fault(job, 'ran after its removal');
    if ((this.#waiting.get(job.serial)?.dueMs ?? 0) > this.#now()) this.#fault(job, 'ran early');
    const call = { job, process };
    this.#waiting.delete(job.serial);
    this.#running.add(call);
    this.#starts.push({ job, atMs: this.#now() });
    this.check();
    return () => this.#running.delete(call);
  }

  /** Finds the tasks that wait without a reason. */
  check(): void {
    this.#starts = this.#starts.filter(({ atMs }) =>
      this.#rules.some(({ perMs = 0 }) => atMs > this.#now() - perMs),
    );
    for (const wait of this.#waiting.values()) {
      if (this.#isFull(wait.job)) wait.excusedMs = Math.max(wait.excusedMs, this.#now());
      if (this.#now() > Math.max(wait.excusedMs, this.#excusedUntil) + PROMPT_MS)
        this.#fault(wait.job, 'waits although its limits have room');
    }
  }

  #isFull(job: Job): boolean {
    return this.#rules.some(({ limit, by, perMs }) => {
      const counted =
        perMs === undefined
          ? [...this.#running]
          : this.#starts.filter(({ atMs }) => atMs > this.#now() - perMs);
      return counted.filter((other) => by === undefined || other.job[by] === job[by]).length >= limit;
    });
  }

  #fault(job: Job, what: string): void {
    this.violations.push(`${JSON.stringify(job)} ${what} at ${String(this.#now())}`);
  }
}
