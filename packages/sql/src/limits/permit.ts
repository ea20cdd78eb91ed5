import type { Lease } from '@quorate/runtime/internal';
import type { Bucket } from './bucket.js';

/** The limiter, as its permits see it. */
export interface PermitSource {
  /** The work has begun, so the slots of these rate limits count from now. */
  started(buckets: readonly Bucket[]): void;
  /** These slots are free again. */
  freed(buckets: readonly Bucket[]): void;
  /** The work has ended, so these slots may go straight to other work. */
  returned(buckets: readonly Bucket[]): void;
  /** The permit's present lease. */
  lease(): Lease;
  /** See {@link Permit.regain}. */
  regain(): Promise<void>;
}

/** The right to run one piece of work. Either `run` it or `cancel` it. */
export class Permit {
  readonly #source: PermitSource;
  /** Work with a rate limit has to ask the database each time. */
  readonly #mayPassOn: boolean;
  #buckets: readonly Bucket[];
  #isUsed = false;

  constructor(buckets: readonly Bucket[], source: PermitSource) {
    this.#buckets = buckets;
    this.#source = source;
    this.#mayPassOn = buckets.every(({ perMs }) => perMs === 0);
  }

  /** The buckets of which it still holds a slot. */
  get buckets(): readonly Bucket[] {
    return this.#buckets;
  }

  /** Aborts with `LEASE_LOST` when others may get its slots, because the database was not reached in time. */
  get signal(): AbortSignal {
    return this.#source.lease().signal;
  }

  /** Whether `run` may be called. Call both in the same turn of the event loop. */
  isValid(): boolean {
    return !this.#isUsed && this.#source.lease().isHeld();
  }

  /** Runs the work. Slots of concurrency limits are held until it has really ended, whatever its caller waits for. */
  async run<Result>(work: () => Result): Promise<Awaited<Result>> {
    this.#isUsed = true;
    try {
      let result: Result;
      try {
        result = work();
      } finally {
        // After the call, so that the time that counts is never before the real start.
        this.#source.started(this.#giveUp(({ perMs }) => perMs > 0));
      }
      return await result;
    } finally {
      if (this.#mayPassOn && !this.signal.aborted) this.#source.returned(this.#giveUp(() => true));
      else this.release();
    }
  }

  /** Asks once for the slots of a permit that has expired. If they are free, it has a new `signal` afterwards. Never rejects. */
  regain(): Promise<void> {
    return this.#source.regain();
  }

  /** Gives the slots back, unless the work has begun. */
  cancel(): void {
    if (!this.#isUsed) this.release();
  }

  /** Gives the slots back to the database, even if the work still runs. */
  release(): void {
    this.#isUsed = true;
    this.#source.freed(this.#giveUp(() => true));
  }

  #giveUp(matches: (bucket: Bucket) => boolean): Bucket[] {
    const given = this.#buckets.filter(matches);
    this.#buckets = this.#buckets.filter((bucket) => !matches(bucket));
    if (this.#buckets.length === 0) this.#source.lease().release();
    return given;
  }
}
