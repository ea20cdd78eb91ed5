import { abortable, deadline } from './abort.js';
import type { Runtime } from '../runtime.js';

/**
 * Runs `work` with a signal that aborts after `timeoutMs`, or with `signal`. Rejects at that moment with the signal's
 * reason, also if `work` ignores it. `what` is the subject of the `DeadlineError`, such as `reading from Redis`.
 */
export async function withDeadline<T>(
  runtime: Runtime,
  options: { readonly timeoutMs: number; readonly what: string; readonly signal?: AbortSignal | undefined },
  work: (signal: AbortSignal) => PromiseLike<T>,
): Promise<T> {
  options.signal?.throwIfAborted();
  using limit = deadline(runtime, options.timeoutMs, { signal: options.signal, what: options.what });
  return await abortable(work(limit.signal), limit.signal);
}

/** Waits for `work`, but no longer than `timeoutMs`. Resolves with whether it settled in time, and never rejects. */
export async function settleWithin(
  runtime: Runtime,
  timeoutMs: number,
  work: PromiseLike<unknown> | undefined,
): Promise<boolean> {
  using limit = deadline(runtime, timeoutMs);
  return await abortable(Promise.allSettled([work]), limit.signal).then(
    () => true,
    () => false,
  );
}

/**
 * The time that a `close()` has after `drainMs` to give up what it holds on a server. It keeps the promise of every part:
 * `close()` returns within `drainMs` and a second.
 */
export const CLOSE_GRACE_MS = 750;

/**
 * Names the method `(drainMs) => Promise` by which a framework ends the handlers, jobs and schedules of `quorate()` ahead of its `close()`.
 */
export const STOP_WORKERS: unique symbol = /* @__PURE__ */ Symbol.for('quorate#stopWorkers');
