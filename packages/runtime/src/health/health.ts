import type { Runtime } from '../runtime.js';
import { asError } from '../errors/thrown-values.js';

/**
 * The condition of a long-running part.
 *
 * - `working`: its last attempt succeeded
 * - `degraded`: something failed, and it tries again
 * - `stalled`: nothing has succeeded for a while (30 seconds, unless the part states another time), or it does not run
 */
export type HealthStatus = 'working' | 'degraded' | 'stalled';

/** The answer of every `health()`. */
export interface Health {
  readonly status: HealthStatus;
  /** The time at which this status began, in milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  /** The last failure. It stays after a recovery. */
  readonly lastError?: Error | undefined;
}

/** A long-running part, such as a relay, a coordinator or a subscription. */
export interface HealthSource {
  /** Its condition at the moment. Asks no server, and never throws. */
  health(): Health;
}

/** Options of {@link HealthTracker}. */
export interface HealthTrackerOptions {
  /**
   * Failures without a success for this many milliseconds count as a stall.
   * @defaultValue 30_000
   */
  readonly stalledAfterMs?: number | undefined;
}

/** Turns the outcomes of a part's attempts into its {@link Health}. Begins as `working`. */
export class HealthTracker implements HealthSource {
  readonly #runtime: Runtime;
  readonly #stalledAfterMs: number;
  #status: HealthStatus = 'working';
  #sinceMs: number;
  /** The first of the failures in a row, on the monotonic clock. */
  #firstFailedAt = 0;
  #lastError: Error | undefined;

  constructor(runtime: Runtime, { stalledAfterMs = 30_000 }: HealthTrackerOptions = {}) {
    this.#runtime = runtime;
    this.#stalledAfterMs = stalledAfterMs;
    this.#sinceMs = runtime.now();
  }

  succeeded(): void {
    if (this.#status !== 'working') this.#enter('working');
  }

  failed(error: unknown): void {
    this.#lastError = asError(error);
    if (this.#status !== 'working') return;
    this.#firstFailedAt = this.#runtime.monotonic();
    this.#enter('degraded');
  }

  /** The part does not run: it was not started, was closed, or gave up because of `error`. */
  stopped(error?: unknown): void {
    if (error !== undefined) this.#lastError = asError(error);
    if (this.#status !== 'stalled') this.#enter('stalled');
  }

  health(): Health {
    const lastError = this.#lastError;
    const failingMs = this.#runtime.monotonic() - this.#firstFailedAt;
    return this.#status === 'degraded' && failingMs >= this.#stalledAfterMs
      ? { status: 'stalled', sinceMs: this.#sinceMs + this.#stalledAfterMs, lastError }
      : { status: this.#status, sinceMs: this.#sinceMs, lastError };
  }

  #enter(status: HealthStatus): void {
    this.#status = status;
    this.#sinceMs = this.#runtime.now();
  }
}

const SEVERITY: Readonly<Record<HealthStatus, number>> = { working: 0, degraded: 1, stalled: 2 };

/** The health of a part that consists of several: that of the worst. Pieces that do not exist yet are left out. */
export function worstHealth(first: Health, ...others: readonly (Health | undefined)[]): Health {
  let worst = first;
  for (const other of others) if (other !== undefined && isWorse(other, worst)) worst = other;
  const lastError = [worst, first, ...others].find((one) => one?.lastError !== undefined)?.lastError;
  return { ...worst, lastError };
}

/** The whole works since its last piece recovered, and fails since its first piece failed. */
function isWorse(a: Health, b: Health): boolean {
  if (a.status !== b.status) return SEVERITY[a.status] > SEVERITY[b.status];
  return a.status === 'working' ? a.sinceMs > b.sinceMs : a.sinceMs < b.sinceMs;
}
