/**
 * The condition of a long-running part.
 *
 * - `working`: the work that it owes makes progress, and it has what it needs to take more
 * - `degraded`: some work fails or is overdue, or something that it needs is missing; it keeps trying
 * - `stalled`: it has been unable to work for a while (30 seconds, unless the part states another time), or it does not run
 */
export type HealthStatus = 'working' | 'degraded' | 'stalled';

/** The answer of every `health()`. */
export interface Health {
  readonly status: HealthStatus;
  /** The time at which this status began, in milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  /** The last failure. It stays after a recovery. */
  readonly lastError?: Error | undefined;
  /** Of a stalled part: true if it keeps trying and recovers once the cause is gone, and false if it has given up. */
  readonly retrying?: boolean | undefined;
}

/** A long-running part, such as a relay, a coordinator or a subscription. */
export interface HealthSource {
  /** Its condition at the moment. Asks no server, and never throws. */
  health(): Health;
}

const SEVERITY: Readonly<Record<HealthStatus, number>> = { working: 0, degraded: 1, stalled: 2 };

/** The health of a part that consists of several: that of the worst. Pieces that do not exist yet are left out. */
export function worstHealth(first: Health, ...others: readonly (Health | undefined)[]): Health {
  let worst = first;
  for (const other of others) if (other !== undefined && isWorse(other, worst)) worst = other;
  const lastError = [worst, first, ...others].find((one) => one?.lastError !== undefined)?.lastError;
  return { ...worst, lastError };
}

/** The whole works since its last piece recovered, and fails since its first piece failed. A piece that gave up is the worst. */
function isWorse(a: Health, b: Health): boolean {
  if (a.status !== b.status) return SEVERITY[a.status] > SEVERITY[b.status];
  if (a.retrying !== b.retrying) return a.retrying === false || b.retrying === true;
  return a.status === 'working' ? a.sinceMs > b.sinceMs : a.sinceMs < b.sinceMs;
}
