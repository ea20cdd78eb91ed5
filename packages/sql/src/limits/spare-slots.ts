/**
 * Lets a process pass a slot of a concurrency limit from one piece of work to the next, which saves a transaction of five statements.
 *
 *     permit ──the work has returned──▶ spare ──nobody asks in time──▶ free, with the next exchange
 *        ▲──────the next request──────────┘
 *
 * The row counts a spare like a permit, so no other process can have its slot. Passing needs a recent visit of the row, which has
 * found that the bucket is within its limit, and that it is not the turn of another process. Pure: times are monotonic, and given.
 */
import type { Bucket } from './bucket.js';

/** The findings of the last visit of a bucket. */
export interface Terms {
  /** The limit for which they hold. */
  readonly limit: number;
  /** The slots of this process in the row. */
  readonly held: number;
  /** The start of their lease. */
  readonly sentAt: number;
  readonly passUntil: number;
  /** A slot that is passed on after this time calls for another visit, in the background. */
  readonly revisitAt: number;
  /** Asking for more slots makes no sense before this time. */
  readonly fullUntil: number;
  /** The time for which a spare waits for a request. */
  readonly keepMs: number;
}

/** The spares of one process, by the ids of their buckets. */
export class SpareSlots {
  readonly #terms = new Map<string, Terms>();
  /** `until` has the time at which each spare is given back, the newest last. */
  readonly #spares = new Map<string, { readonly bucket: Bucket; until: number[] }>();

  /** The terms on which slots of this bucket may be passed on now, if any. */
  termsOf({ id, limit }: Bucket, now: number): Terms | undefined {
    const terms = this.#terms.get(id);
    return terms?.limit === limit && now < terms.passUntil ? terms : undefined;
  }

  setTerms(id: string, terms: Terms | undefined): void {
    if (terms === undefined) this.#terms.delete(id);
    else this.#terms.set(id, terms);
  }

  count(id: string): number {
    return this.#spares.get(id)?.until.length ?? 0;
  }

  counts(): Map<string, number> {
    return new Map([...this.#spares].map(([id, { until }]) => [id, until.length]));
  }

  add(bucket: Bucket, until: number): void {
    const spares = this.#spares.get(bucket.id) ?? { bucket, until: [] };
    spares.until.push(until);
    this.#spares.set(bucket.id, spares);
  }

  /** Takes the newest, so that a process with more spares than work lets the others expire. */
  take(id: string): void {
    this.#spares.get(id)?.until.pop();
    if (this.count(id) === 0) this.#spares.delete(id);
  }

  /** Removes the spares that have expired by `now`, and all of the buckets that match. Returns the buckets that have lost any. */
  remove(now: number, matches?: (bucket: Bucket) => boolean): Bucket[] {
    const buckets: Bucket[] = [];
    for (const [id, spares] of this.#spares) {
      const kept = matches?.(spares.bucket) === true ? [] : spares.until.filter((until) => until > now);
      if (kept.length < spares.until.length) buckets.push(spares.bucket);
      spares.until = kept;
      if (kept.length === 0) this.#spares.delete(id);
    }
    return buckets;
  }

  /** The time at which the next spare expires. */
  nextAt(): number {
    return [...this.#spares.values()]
      .flatMap(({ until }) => until)
      .reduce((a, b) => Math.min(a, b), Infinity);
  }
}
