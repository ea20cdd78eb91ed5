import { describeError, type Runtime } from '@quorate/runtime';
import { LagTracker, MAX_LAG_MS } from '@quorate/runtime/internal';
import { TransportError } from '@quorate/transport';
import { ReplicationError } from '../errors.js';

/** Tells whether a node keeps up with the log of one member, from the outcomes of its pulls. */
export class PullHealth {
  readonly #lag: LagTracker;
  #missing = 0;
  /** The first of the failures since a page was last stored, and the latest error. */
  #failure: { readonly sinceMs: number; readonly error: unknown } | undefined;

  constructor(
    private readonly member: string,
    private readonly runtime: Runtime,
  ) {
    this.#lag = new LagTracker(runtime);
  }

  /** A page is stored up to `position`, of a log that ends at `end`. */
  stored(position: number, end: number): void {
    this.#failure = undefined;
    this.#missing = end - position;
    this.#lag.observe(position, end);
  }

  failed(error: unknown): void {
    // The pull did not reach the member, whose absence the node reports anyway.
    const isAway = error instanceof TransportError && error.definite;
    this.#failure = isAway
      ? undefined
      : { sinceMs: this.#failure?.sinceMs ?? this.runtime.monotonic(), error };
  }

  /** An error while the node gets nothing, or stays behind. */
  shortfall(): ReplicationError | undefined {
    const failure = this.#failure;
    const limit = `${String(MAX_LAG_MS)} ms`;
    if (failure !== undefined && this.runtime.monotonic() - failure.sinceMs > MAX_LAG_MS)
      return new ReplicationError(
        'NOT_CAUGHT_UP',
        `this node has stored nothing from ${this.member} for ${limit}. Check the stores of both, and the line between ` +
          `them. The last failure was: ${describeError(failure.error)}`,
        { cause: failure.error },
      );
    if (!this.#lag.isBehind) return undefined;
    return new ReplicationError(
      'NOT_CAUGHT_UP',
      `this node is more than ${limit} behind ${this.member}, and lacks ${String(this.#missing)} of its entries. If this ` +
        'lasts, its store or the line is slower than the writers',
    );
  }
}
