import { QuorateError } from '../errors/errors.js';
import type { Health, HealthSource } from '../health/health.js';
import { validUntilMs } from './lease.js';
import { type Loop, type LoopOptions, startLoop } from '../scheduling/loop.js';
import type { Runtime, Timer } from '../runtime.js';

/** A lease as its holder sees it. */
export interface LeaseOptions {
  readonly runtime: Runtime;
  /** The subject of errors, such as `the lease of group "mailer"`. */
  readonly what: string;
  readonly leaseMs: number;
  /** `runtime.monotonic()` from before the request that was granted. */
  readonly sentAtMs: number;
  /** Called when `signal` aborts. It spares making that signal. */
  readonly onLost?: () => void;
}

/**
 * A lease on the holder's own clock. It is lost before the server can grant it to another, even if the server says
 * nothing: see `validUntilMs`. A lost lease never comes back.
 *
 * {@link holdLease} also renews it. Use this class alone where one request renews many leases, from a loop with
 * {@link renewalSchedule}.
 */
export class Lease {
  readonly #runtime: Runtime;
  readonly #what: string;
  readonly #leaseMs: number;
  readonly #lost = new AbortController();
  readonly #onLost: (() => void) | undefined;
  #validUntilMs: number;
  /** Undefined once the lease is lost or released. */
  #timer: Timer | undefined;

  constructor({ runtime, what, leaseMs, sentAtMs, onLost }: LeaseOptions) {
    this.#onLost = onLost;
    this.#runtime = runtime;
    this.#what = what;
    this.#leaseMs = leaseMs;
    this.#validUntilMs = validUntilMs(sentAtMs, leaseMs);
    this.#watch();
  }

  /** Aborts with `LEASE_LOST` when another may hold the lease. A release does not abort it. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Whether it is still held. Reads the clock, so it is also right after a pause of the process, before timers have run. */
  isHeld(): boolean {
    if (this.#runtime.monotonic() >= this.#validUntilMs) this.lose('no renewal was confirmed in time');
    return this.#timer !== undefined;
  }

  /** The server confirmed the renewal that was sent at `sentAtMs`. */
  renewed(sentAtMs: number): void {
    this.#validUntilMs = Math.max(this.#validUntilMs, validUntilMs(sentAtMs, this.#leaseMs));
  }

  /** The lease is gone; `why` ends the sentence of the error. */
  lose(why = 'the server no longer has it'): void {
    if (this.#timer === undefined) return;
    this.release();
    this.#lost.abort(new QuorateError('LEASE_LOST', `${this.#what} is lost: ${why}`));
    this.#onLost?.();
  }

  /** Stops watching it. The caller tells the server, or lets it run out. */
  release(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #watch(): void {
    this.#timer = this.#runtime.setTimer(this.#validUntilMs - this.#runtime.monotonic(), () => {
      if (this.isHeld()) this.#watch();
    });
  }
}

/**
 * The timing of a loop that renews leases: a turn after each third of the lease, with another third for the answer. A
 * renewal on a silent connection is thus abandoned in time for another on a new one. Short leases get a second for the
 * answer, because dropping the connections to a server that is merely slow makes it slower.
 */
export function renewalSchedule(
  leaseMs: number,
): Required<Pick<LoopOptions, 'backoff' | 'turnTimeoutMs'>> & { readonly firstDelayMs: number } {
  return {
    firstDelayMs: leaseMs / 3,
    turnTimeoutMs: Math.max(leaseMs / 3, 1_000),
    backoff: { minMs: leaseMs / 20, factor: 1, jitter: 'none' },
  };
}

/** Options of {@link holdLease}. */
export interface HoldLeaseOptions extends LeaseOptions, Pick<LoopOptions, 'report' | 'keepAlive'> {
  /** Extends the lease by `leaseMs`. Resolves with false if the server no longer has it. */
  readonly renew: (signal: AbortSignal) => Promise<boolean>;
}

/** Renews a lease that was just granted, until it is lost or released. */
export function holdLease(options: HoldLeaseOptions): HeldLease {
  return new HeldLease(options);
}

/** A {@link Lease} that renews itself. */
export class HeldLease extends Lease implements HealthSource {
  readonly #renewals: Loop;

  constructor(options: HoldLeaseOptions) {
    super(options);
    const { runtime, what, leaseMs, renew, report, keepAlive } = options;
    const untilRenewal = (sentAtMs: number): number => sentAtMs + leaseMs / 3 - runtime.monotonic();
    this.#renewals = startLoop({
      ...renewalSchedule(leaseMs),
      firstDelayMs: untilRenewal(options.sentAtMs),
      runtime,
      what: `renewing ${what}`,
      report,
      keepAlive,
      turn: async ({ signal }) => {
        if (!this.isHeld()) return Infinity;
        const sentAtMs = runtime.monotonic();
        if (await renew(signal)) this.renewed(sentAtMs);
        else this.lose();
        return untilRenewal(sentAtMs);
      },
    });
  }

  health(): Health {
    return this.#renewals.health();
  }

  /** Ends the renewals. One that is in flight keeps its deadline, so that a healthy connection is not dropped. */
  override release(): void {
    super.release();
    void this.#renewals.stop(Infinity);
  }

  /** Like `release`, and waits up to `drainMs` for a renewal in flight, so that it cannot overtake the caller's release. */
  async stop(drainMs: number): Promise<void> {
    this.release();
    await this.#renewals.stop(drainMs);
  }
}
