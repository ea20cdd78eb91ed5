/** Reports a replica that cannot be used. Its reads go to the primary, so nothing else would show it. */
import { emitWarning } from 'node:process';
import { describeError, errorCode, QuorateError, type Runtime } from '@quorate/runtime';

/** A shorter fault is ordinary, like a quick restart, and is not reported. */
const WARN_AFTER_MS = 2_000;

/** A replica must report a position, and that position must be of the primary's cluster and timeline. */
type Check = 'position' | 'history';

/** Warns once for each cause for which a replica keeps failing a check. */
export class ReplicaWarnings {
  readonly #pool: string;
  readonly #runtime: Runtime;
  readonly #failsSinceMs = new Map<Check, number>();
  readonly #reported = new Set<string>();

  constructor(pool: string, runtime: Runtime) {
    this.#pool = pool;
    this.#runtime = runtime;
  }

  passed(check: Check): void {
    this.#failsSinceMs.delete(check);
  }

  /** `cause` is the error of the query, or a sentence. */
  failed(check: Check, cause: unknown): void {
    const nowMs = this.#runtime.monotonic();
    const sinceMs = this.#failsSinceMs.get(check) ?? nowMs;
    this.#failsSinceMs.set(check, sinceMs);
    const isSentence = typeof cause === 'string';
    const kind = isSentence ? check : (errorCode(cause) ?? '');
    if (nowMs - sinceMs < WARN_AFTER_MS || this.#reported.has(kind)) return;
    this.#reported.add(kind);
    emitWarning(
      new QuorateError(
        'REPLICA_UNUSABLE',
        `${this.#pool} of readYourWrites is left out, so other servers take its reads; check the replica and its ` +
          `connection URL: ${isSentence ? cause : describeError(cause)}`,
        isSentence ? {} : { cause },
      ),
    );
  }
}
