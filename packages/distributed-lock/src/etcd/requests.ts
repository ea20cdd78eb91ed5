/** Requests to etcd that survive a member which has stopped answering. */
import { asError, type Runtime, systemRuntime, type Timer } from '@quorate/runtime';
import { addAdvice } from '@quorate/runtime/internal';

/** A request is sent this often at most. With one silent member of three, one request in 81 reaches no other. */
const MAX_COPIES = 4;

/** Options of one gRPC call. */
export interface CallOptions {
  readonly deadline: number;
}

/**
 * Sends requests. `etcd3` picks a member at random for each, and waits for ever. So a request that is slow is sent again beside the
 * first, and the first answer counts (J. Dean, L. Barroso, "The Tail at Scale", 2013). Each copy also has a gRPC deadline, at
 * which `etcd3` replaces its connection to that member. The deadline is late, because three misses in a row make `etcd3` shun the
 * member for 5 seconds, and during an election all members are slow.
 *
 * `etcd3` repeats requests by itself, so all of them are safe to repeat anyway.
 */
export class Requests {
  readonly #runtime: Runtime;
  readonly #timeoutMs: number | undefined;
  #shortestLeaseMs = Infinity;
  #longestLeaseMs = 0;

  constructor(runtime: Runtime, timeoutMs: number | undefined) {
    this.#runtime = runtime;
    this.#timeoutMs = timeoutMs;
  }

  /** The time that one member has to answer. */
  get timeoutMs(): number {
    if (this.#timeoutMs !== undefined) return this.#timeoutMs;
    return this.#longestLeaseMs === 0 ? 5_000 : Math.min(Math.max(this.#longestLeaseMs / 6, 2_000), 5_000);
  }

  /** The wait before the second copy. It doubles for each later one. */
  get hedgeMs(): number {
    return Math.min(Math.max(this.#shortestLeaseMs / 30, 250), 1_000);
  }

  /** Fits the limits to a lease that is in use. */
  fit(leaseMs: number): void {
    this.#shortestLeaseMs = Math.min(this.#shortestLeaseMs, leaseMs);
    this.#longestLeaseMs = Math.max(this.#longestLeaseMs, leaseMs);
  }

  /** Makes a call with a deadline. An answer that `isFinal` refuses counts only when no other copy is in flight. */
  call<T>(send: (options: CallOptions) => Promise<T>, isFinal?: (answer: T) => boolean): Promise<T> {
    const { timeoutMs } = this;
    const options = {
      // Read for each of the client's attempts. With a fixed time its retries would fail at once, on the healthy members.
      get deadline() {
        return systemRuntime.now() + timeoutMs;
      },
    };
    return this.hedge(() => send(options), isFinal);
  }

  /** Calls `send`, and again while it is slow. Rejects when all copies have failed. */
  hedge<T>(send: () => Promise<T>, isFinal: (answer: T) => boolean = () => true): Promise<T> {
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined;
      let inFlight = 0;
      let kept: { readonly answer: T } | undefined;
      const sendCopy = async (copy: number): Promise<void> => {
        if (copy < MAX_COPIES)
          timer = this.#runtime.setTimer(this.hedgeMs * 2 ** (copy - 1), () => void sendCopy(copy + 1));
        inFlight++;
        try {
          kept = { answer: await send() };
          timer?.cancel();
          if (--inFlight === 0 || isFinal(kept.answer)) resolve(kept.answer);
        } catch (error) {
          if (--inFlight > 0) return;
          timer?.cancel();
          if (kept === undefined) reject(explained(asError(error)));
          else resolve(kept.answer);
        }
      };
      void sendCopy(1);
    });
  }
}

/** The circuit breaker of `etcd3` hides the failures that have opened it. */
function explained(error: Error): Error {
  const advice =
    'etcd3 shuns members that keep failing: they are unreachable, or etcd has an alarm for space, which `etcdctl alarm list` shows';
  return addAdvice(error, 'isBrokenCircuitError' in error ? advice : undefined);
}
