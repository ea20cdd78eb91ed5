/**
 * The use of one limit by one key. Pure: the caller holds the row's lock, and passes the time of the database.
 *
 * A bucket has `limit` slots. A process holds a slot under a lease from the moment it is granted. A slot of a concurrency limit
 * is free again when the work ends. A slot of a rate limit is free `perMs` after the work began, which the process reports
 * afterwards. So no delay between the grant and the start can bring more than `limit` starts into one window.
 */

/** A limit for one key. */
export interface Bucket {
  readonly id: string;
  readonly limit: number;
  /** The window of a rate limit; 0 for a concurrency limit. */
  readonly perMs: number;
  /** Whether the limit has a bucket for each key. */
  readonly isKeyed: boolean;
}

/** A bucket as it is stored. Every entry ends at its time `until`. */
export interface BucketState {
  /** The slots that processes hold. */
  holders: { readonly owner: string; count: number; readonly until: number }[];
  /** Starts that still count against a rate limit, the oldest first. */
  starts: { count: number; readonly until: number }[];
  /** The processes that were refused, the earliest first. */
  waiters: { readonly owner: string; readonly since: number; until: number }[];
}

/** A process at the moment of its visit. */
export interface Visitor {
  readonly owner: string;
  readonly now: number;
  readonly leaseMs: number;
}

/** A process that has waited this long has its share of the slots kept for it, so that a busy one cannot starve it. */
const STARVED_MS = 500;
/** A waiter that is this late is forgotten. */
const LATE_MS = 1_000;
/** The pause before asking again for slots that others hold: a tenth of the wait so far, within these bounds. */
const POLL_MS = { min: 50, max: 1_000 };
/** Starts are rounded up to this many steps in a window, which bounds the size of a row. */
const STEPS = 200;

/** The changes of one process to a bucket, in one transaction. */
export class BucketVisit {
  readonly state: BucketState;
  readonly #bucket: Bucket;
  readonly #visitor: Visitor;
  readonly #own: BucketState['holders'][number];
  /** The slots that are kept for starved processes. */
  readonly #reserved: number;

  /** `held` replaces what the row says of the visitor, so a visit also repairs one that was lost. */
  constructor(bucket: Bucket, stored: BucketState, visitor: Visitor, held: number) {
    const { owner, now, leaseMs } = visitor;
    const lasts = ({ until }: { readonly until: number }): boolean => until > now;
    this.#bucket = bucket;
    this.#visitor = visitor;
    // A process that vanishes may have started its work at the last moment of the lease.
    this.#own = { owner, count: held, until: now + leaseMs + bucket.perMs };
    const others = stored.holders.filter((holder) => lasts(holder) && holder.owner !== owner);
    const waiters = stored.waiters.filter(lasts);
    this.state = { holders: [...others, this.#own], starts: stored.starts.filter(lasts), waiters };
    const place = waiters.findIndex((waiter) => waiter.owner === owner);
    const ahead = place < 0 ? waiters : waiters.slice(0, place);
    const share = Math.max(1, Math.floor(bucket.limit / (waiters.length + (place < 0 ? 1 : 0))));
    // A waiter that comes back much later expects no slot before then. One is free only because the limit was raised.
    const soon = ahead.filter(({ until }) => until <= now + POLL_MS.max + LATE_MS);
    this.#reserved = share * soon.filter(({ since }) => since <= now - STARVED_MS).length;
  }

  /** Counts work that began at least `ageMs` ago against a rate limit. */
  started(ageMs: number): void {
    const { perMs } = this.#bucket;
    const step = Math.ceil(perMs / STEPS);
    // The database's time is rounded to a millisecond, here and when it is compared.
    const until = Math.ceil((this.#visitor.now - ageMs + perMs + 2) / step) * step;
    if (until <= this.#visitor.now) return;
    const same = this.state.starts.find((start) => start.until === until);
    if (same !== undefined) same.count++;
    else this.state.starts = [...this.state.starts, { count: 1, until }].sort((a, b) => a.until - b.until);
  }

  /** The time until asking again makes sense, or 0 if a slot is free. Infinite if only the visitor's own work is in the way. */
  waitMs(): number {
    const { holders, starts, waiters } = this.state;
    const { owner, now } = this.#visitor;
    const { limit, perMs } = this.#bucket;
    const used = [...holders, ...starts].reduce((sum, { count }) => sum + count, 0);
    if (used + this.#reserved < limit) return 0;
    const waitedMs = now - (waiters.find((waiter) => waiter.owner === owner)?.since ?? now);
    const pollMs = Math.min(POLL_MS.max, Math.max(POLL_MS.min, Math.ceil(waitedMs / 10)));
    const oldestMs = (starts[0]?.until ?? now + perMs) - now;
    return Math.min(used < limit || holders.length > 1 ? pollMs : Infinity, perMs > 0 ? oldestMs : Infinity);
  }

  /** The limit by which it decides. */
  get limit(): number {
    return this.#bucket.limit;
  }

  /** The slots that the visitor holds. */
  get held(): number {
    return this.#own.count;
  }

  /** The time for which the visitor may reuse its slots without asking: until a waiter can be starved. 0 if it has to give some up. */
  passMs(): number {
    const { holders, waiters } = this.state;
    const { owner, now } = this.#visitor;
    const { limit, perMs } = this.#bucket;
    const used = holders.reduce((sum, { count }) => sum + count, 0);
    if (perMs > 0 || this.held === 0 || used + this.#reserved > limit) return 0;
    const next = waiters.find((waiter) => waiter.owner !== owner && waiter.since > now - STARVED_MS);
    return (next?.since ?? now) + STARVED_MS - now;
  }

  /** The visitor has reused a slot since its last visit. If it has its share, it is not being starved. */
  passed(): void {
    const { holders, waiters } = this.state;
    const processes = new Set([...holders, ...waiters].map(({ owner }) => owner)).size;
    if (this.held >= Math.max(1, Math.floor(this.#bucket.limit / processes))) this.stopWaiting();
  }

  /** Takes a free slot. */
  take(): void {
    this.#own.count++;
  }

  /** Puts the visitor in line, or keeps its place, until it comes back after `waitMs`. */
  wait(waitMs: number): void {
    if (waitMs === Infinity) {
      this.stopWaiting();
      return;
    }
    const { owner, now } = this.#visitor;
    const until = now + waitMs + LATE_MS;
    const own = this.state.waiters.find((waiter) => waiter.owner === owner);
    if (own === undefined) this.state.waiters.push({ owner, since: now, until });
    else own.until = until;
  }

  /** The time for which the visitor keeps its place in line, or 0 if it has none. */
  placeMs(): number {
    const { owner, now } = this.#visitor;
    return (this.state.waiters.find((waiter) => waiter.owner === owner)?.until ?? now) - now;
  }

  /** Takes the visitor out of the line. */
  stopWaiting(): void {
    this.state.waiters = this.state.waiters.filter(({ owner }) => owner !== this.#visitor.owner);
  }

  /** The state to store. */
  finish(): BucketState {
    return { ...this.state, holders: this.state.holders.filter(({ count }) => count > 0) };
  }
}

/** Takes a slot of every bucket, or of none. Returns the longest wait, which is 0 after a success, and the index of its bucket. */
export function takeAll(visits: readonly BucketVisit[]): { readonly at: number; readonly waitMs: number } {
  const waits = visits.map((visit) => visit.waitMs());
  const waitMs = Math.max(0, ...waits);
  const at = waits.indexOf(waitMs);
  for (const [index, visit] of visits.entries()) {
    // A place in one line is given up while another bucket is in the way, so that two processes never wait for each other.
    if (waitMs > 0 && index === at) visit.wait(waitMs);
    else if (waits[index] === 0) visit.stopWaiting();
    if (waitMs === 0) visit.take();
  }
  return { at, waitMs };
}
