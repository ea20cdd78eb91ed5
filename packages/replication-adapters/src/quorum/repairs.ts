import { describeError, type Runtime } from '@quorate/runtime';
import { MAX_LAG_MS } from '@quorate/runtime/internal';
import { ReplicationError } from '../errors.js';
import type { WriteFailure } from './key-store.js';

/** The repairs from one member since the last complete comparison with it. */
interface Repairing {
  readonly sinceMs: number;
  isLate: boolean;
}

/**
 * Tells whether a node keeps up without a log to measure against. Writes in flight make every comparison find differences,
 * so only versions that the node had missed count, and keys that it failed to fetch. It is behind once it has kept finding
 * those for too long, and until a whole comparison has ended in time.
 */
export class Repairs {
  readonly #open = new Map<string, Repairing>();
  readonly #errors = new Map<string, ReplicationError>();

  constructor(private readonly runtime: Runtime) {}

  /** The node had missed a write that the member has, or could not fetch one because of `cause`. */
  missed(member: string, cause?: unknown): void {
    const nowMs = this.runtime.monotonic();
    const open = this.#open.get(member) ?? { sinceMs: nowMs, isLate: false };
    this.#open.set(member, open);
    if (nowMs - open.sinceMs <= MAX_LAG_MS || (open.isLate && cause === undefined)) return;
    open.isLate = true;
    this.#errors.set(member, behind(member, cause));
  }

  /** A comparison has ended, and left no key out. */
  compared(member: string): void {
    if (this.#open.get(member)?.isLate !== true) this.#errors.delete(member);
    this.#open.delete(member);
  }

  /** An error while the node is behind one of these members. A store that keeps failing slows comparisons down, so it counts by itself. */
  shortfall(members: readonly string[], failure: WriteFailure | undefined): ReplicationError | undefined {
    if (failure !== undefined && this.runtime.monotonic() - failure.sinceMs > MAX_LAG_MS)
      return storeFails(failure.error);
    return members.map((id) => this.#errors.get(id)).find((error) => error !== undefined);
  }
}

function behind(member: string, cause: unknown): ReplicationError {
  const advice =
    cause === undefined
      ? 'If this lasts, its store or the line is slower than the writers'
      : `Check the stores of both, and the line between them. The last failure was: ${describeError(cause)}`;
  return new ReplicationError(
    'NOT_CAUGHT_UP',
    `this node has lacked writes of ${member} for more than ${String(MAX_LAG_MS)} ms. ${advice}`,
    { cause },
  );
}

function storeFails(cause: unknown): ReplicationError {
  return new ReplicationError(
    'NOT_CAUGHT_UP',
    `this node has lacked writes for more than ${String(MAX_LAG_MS)} ms, because its store has failed or is slower than ` +
      `the writers. The last failure was: ${describeError(cause)}`,
    { cause },
  );
}
