/** The clock drift between a lease's holder and its keeper while the lease lasts. */
export interface ClockDrift {
  /** The drift as a share of the lease. */
  readonly ratio: number;
  /** A constant on top, in milliseconds, for the resolution of the clocks. */
  readonly ms: number;
}

/** One percent and 2 ms. */
export const DEFAULT_CLOCK_DRIFT: ClockDrift = { ratio: 0.01, ms: 2 };

/**
 * The time until which a lease may be used, on the holder's monotonic clock. It counts from before the request was
 * sent, because the server may have started the lease at any time after that, and ends early by the clock drift. So the
 * holder stops before anybody else is granted the lease.
 *
 * This is the validity time of Redlock (S. Sanfilippo, "Distributed Locks with Redis"), for every lease.
 */
export function validUntilMs(
  sentAtMs: number,
  leaseMs: number,
  drift: ClockDrift = DEFAULT_CLOCK_DRIFT,
): number {
  return sentAtMs + leaseMs - leaseMs * drift.ratio - drift.ms;
}
