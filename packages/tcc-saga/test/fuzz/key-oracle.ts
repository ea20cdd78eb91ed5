// Judges limits with keys from the begins and calls of tasks alone. It knows nothing of lines, permits or claims.

export interface Job {
  readonly serial: number;
  readonly tenant: string;
  readonly user: string;
  readonly priority: 'low' | 'normal' | 'high';
  /** `mail` goes to a second queue without limits. A `crowd` is a backlog of many small keys, and a `poll` comes back many times. */
  readonly kind: 'plain' | 'poll' | 'crowd' | 'mail';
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
  /** The serials of the attempts that became due after it, and began before it. */
  readonly passedBy: number[];
}

/** The longest time for which a task may wait while all its limits have room. */
const PROMPT_MS = 9_000;
const MAIL_PROMPT_MS = 3_000;
/** The order within a key is not strict, but no task may pass another again and again. */
const MOST_PASSES = 3;
/** Health follows a queue without workers within this time. */
export const ALARM_MS = 130_000;

export const RULES = {
  limit: 'passed a limit',
  removal: 'ran after its removal',
  delay: 'ran early',
  room: 'waits although its limits have room',
  neighbour: 'waits for the backlog of another queue',
  order: 'is passed again and again by a task that returns',
  health: 'has no worker, and health does not say so',
} as const;

export class KeyOracle {
  readonly violations: string[] = [];
  readonly #now: () => number;
  readonly #slots: number;
  readonly #waiting = new Map<number, Wait>();
  readonly #withdrawn = new Set<number>();
  readonly #running = new Set<{ readonly job: Job; readonly process: object }>();
  #starts: { readonly job: Job; readonly atMs: number }[] = [];
  #rules: readonly Rule[] = [];
  #excusedUntil = 0;
  #keysExcusedUntil = 0;

  constructor(now: () => number, slots: number) {
    this.#slots = slots;
    this.#now = now;
  }

  get open(): number {
    return this.#waiting.size + this.#running.size;
  }

  deployed(rules: readonly Rule[]): void {
    [this.#rules, this.#starts] = [rules, []];
  }

  /** The same limits with higher numbers, so earlier starts still count. */
  raised(rules: readonly Rule[]): void {
    this.#rules = rules;
  }

  get isExcused(): boolean {
    return this.#now() < Math.max(this.#excusedUntil, this.#keysExcusedUntil);
  }

  /** No task with limits has to start for this time. */
  excuseKeys(forMs: number): void {
    this.#keysExcusedUntil = Math.max(this.#keysExcusedUntil, this.#now() + forMs);
  }

  /** Takes the health of a service that has had no worker for `ALARM_MS`. */
  abandoned(health: string): void {
    const overdue = [...this.#waiting.values()].find(({ dueMs }) => dueMs <= this.#now() - ALARM_MS);
    if (overdue !== undefined && health !== 'degraded') this.#fault(overdue.job, RULES.health);
  }

  /** No task has to start for this time. */
  excuse(forMs: number): void {
    this.#excusedUntil = Math.max(this.#excusedUntil, this.#now() + forMs);
  }

  owed(job: Job, delayMs = 0): void {
    const dueMs = this.#now() + delayMs;
    this.#waiting.set(job.serial, { job, dueMs, excusedMs: dueMs, passedBy: [] });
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
    if (this.#isFull(job)) this.#fault(job, RULES.limit);
    if (this.#withdrawn.has(job.serial)) this.#fault(job, RULES.removal);
    if ((this.#waiting.get(job.serial)?.dueMs ?? 0) > this.#now()) this.#fault(job, RULES.delay);
    if (!this.isExcused) this.#notePasses(job);
    // The queue is in order, so other keys wait while a crowd moves.
    if (job.kind === 'crowd') this.excuseKeys(0);
    const call = { job, process };
    this.#waiting.delete(job.serial);
    this.#running.add(call);
    this.#starts.push({ job, atMs: this.#now() });
    this.check();
    return () => this.#running.delete(call);
  }

  mailed({ serial }: Job): void {
    this.#waiting.delete(serial);
  }

  /** Finds the tasks that wait without a reason. */
  check(): void {
    this.#starts = this.#starts.filter(({ atMs }) =>
      this.#rules.some(({ perMs = 0 }) => atMs > this.#now() - perMs),
    );
    for (const wait of this.#waiting.values()) {
      if (wait.job.kind === 'mail') {
        if (this.#now() > Math.max(wait.dueMs, this.#excusedUntil) + MAIL_PROMPT_MS)
          this.#fault(wait.job, RULES.neighbour);
        continue;
      }
      if (this.#running.size >= this.#slots || this.#isFull(wait.job))
        wait.excusedMs = Math.max(wait.excusedMs, this.#now());
      if (this.#now() > Math.max(wait.excusedMs, this.#excusedUntil, this.#keysExcusedUntil) + PROMPT_MS)
        this.#fault(wait.job, RULES.room);
    }
  }

  #notePasses(job: Job): void {
    const dueMs = this.#waiting.get(job.serial)?.dueMs ?? 0;
    for (const wait of this.#waiting.values()) {
      const isAlike = (['tenant', 'user', 'priority'] as const).every(
        (field) => wait.job[field] === job[field],
      );
      if (!isAlike || wait.dueMs >= dueMs) continue;
      wait.passedBy.push(job.serial);
      if (wait.passedBy.filter((serial) => serial === job.serial).length > MOST_PASSES)
        this.#fault(wait.job, RULES.order);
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
