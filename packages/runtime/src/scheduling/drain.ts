/**
 * The limits of a drain, for functions that the platform ends at a deadline.
 *
 *     |------ takes work ------|-- drainMs --|- grace -|
 *     call                   stop         cutOff    timeoutMs
 */
import type { Runtime } from '../runtime.js';
import { numberOption, optionNames } from '../values/options.js';
import { InvalidOptionError } from '../errors/errors.js';
import { isConnectionLoss } from '../errors/outage.js';
import { onAbort } from './abort.js';
import { CLOSE_GRACE_MS } from './bounded-waits.js';
import { deferred } from './deferred.js';
import { isAbortSignal } from '../values/built-ins.js';

/** The limits of a drain. */
export interface DrainOptions {
  /**
   * The call returns within this many milliseconds, and stops taking work early enough for that.
   * @defaultValue none
   */
  readonly timeoutMs?: number | undefined;
  /** When it aborts, no further work is taken. The call resolves within `drainMs` and a second. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long the work in flight may go on after the last was taken, in milliseconds; at most three quarters of `timeoutMs`. Then
   * its signals abort, and it is left to a later call.
   * @defaultValue a fifth of `timeoutMs`, or else 5_000
   */
  readonly drainMs?: number | undefined;
}

/** The result of a drain with limits. */
export interface DrainResult {
  /** Whether the drain stopped early, or work is due that it could not take. */
  readonly workLeft: boolean;
  /** When work is due next: now if work is left, and undefined if none is planned. */
  readonly nextDueAt: Date | undefined;
}

/** The two moments of a drain with limits. */
export interface DrainLimit {
  /** Aborts when no further work may be taken. */
  readonly stop: AbortSignal;
  /** Aborts `drainMs` later, when the work in flight must be given back. */
  readonly cutOff: AbortSignal;
  readonly drainMs: number;
}

/** The steps of one part's drain. */
export interface DrainSteps {
  /** Works until nothing is due, or as `limit` says. */
  work(limit: DrainLimit | undefined): Promise<void>;
  /** The milliseconds until work is due, or `Infinity`. */
  nextDueMs(): Promise<number> | number;
}

/** Runs a drain within its options. Without options it has no limit and no result. */
export async function limitedDrain(
  runtime: Runtime,
  options: DrainOptions | undefined,
  steps: DrainSteps,
): Promise<DrainResult | undefined> {
  if (options === undefined) return pastDeadConnections(() => steps.work(undefined)).then(() => undefined);
  const { stopAfterMs, drainMs, graceMs } = scheduleOf(options);
  const [stop, cutOff, givenUp] = [new AbortController(), new AbortController(), deferred<number>()];
  const timers = new Set<{ cancel(): void }>();
  const after = (delayMs: number, run: () => void): unknown =>
    timers.add(runtime.setTimer(delayMs, run, { keepAlive: true }));
  const windDown = (): void => {
    if (stop.signal.aborted) return;
    stop.abort();
    after(drainMs, () => {
      cutOff.abort();
    });
    after(drainMs + graceMs, () => {
      givenUp.resolve(0);
    });
  };
  const drain = async (): Promise<number> => {
    if (!stop.signal.aborted) await steps.work({ stop: stop.signal, cutOff: cutOff.signal, drainMs });
    return stop.signal.aborted ? 0 : steps.nextDueMs();
  };
  const detach = onAbort(options.signal, windDown);
  if (stopAfterMs === 0) windDown();
  else if (stopAfterMs < Infinity) after(stopAfterMs, windDown);
  try {
    const dueMs = Math.max(0, await Promise.race([pastDeadConnections(drain), givenUp.promise]));
    const dueAt = new Date(runtime.now() + dueMs);
    return {
      workLeft: dueMs === 0,
      nextDueAt: Number.isNaN(dueAt.getTime()) ? undefined : dueAt,
    };
  } finally {
    detach();
    for (const timer of timers) timer.cancel();
  }
}

/** A pool has ten connections by default, and a frozen process finds out about each only by using it. */
const DEAD_CONNECTIONS = 10;
/** The errors on which a drain has given up, so that the drain around it does not start again. */
const finalErrors = /* @__PURE__ */ new WeakSet<object>();

/** Starts again after the loss of a connection, such as one that the server closed while the function was frozen. */
async function pastDeadConnections<R>(work: () => Promise<R>): Promise<R> {
  for (let losses = 0; ; losses++) {
    try {
      return await work();
    } catch (error) {
      if (!isConnectionLoss(error) || finalErrors.has(error as object)) throw error;
      if (losses < DEAD_CONNECTIONS) continue;
      finalErrors.add(error as object);
      throw error;
    }
  }
}

function scheduleOf(options: DrainOptions): { stopAfterMs: number; drainMs: number; graceMs: number } {
  if (isAbortSignal(options))
    throw new InvalidOptionError('options', options, 'an object such as { signal }');
  const { timeoutMs, signal, drainMs } = optionNames('options', options, {
    timeoutMs: true,
    signal: true,
    drainMs: true,
  });
  if (signal !== undefined && typeof (signal as Partial<AbortSignal> | null)?.addEventListener !== 'function')
    throw new InvalidOptionError('signal', signal, 'an AbortSignal');
  if (timeoutMs === undefined)
    return {
      stopAfterMs: Infinity,
      drainMs: numberOption('drainMs', drainMs ?? 5_000),
      graceMs: CLOSE_GRACE_MS,
    };
  const fifthMs = numberOption('timeoutMs', timeoutMs) / 5;
  const ownMs = numberOption('drainMs', drainMs ?? fifthMs, { max: 0.75 * timeoutMs });
  const graceMs = Math.min(CLOSE_GRACE_MS, fifthMs);
  return { stopAfterMs: timeoutMs - ownMs - graceMs, drainMs: ownMs, graceMs };
}
