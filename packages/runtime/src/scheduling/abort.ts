import { deferred } from './deferred.js';
import { DeadlineError } from '../errors/errors.js';
import { BESIDE_SIGNAL, numberOption, optionNames } from '../values/options.js';
import type { Runtime, Timer } from '../runtime.js';
import { asError } from '../errors/thrown-values.js';

/** The callbacks of each signal, in order. */
const listeners = new WeakMap<AbortSignal, { readonly calls: Set<() => void>; readonly hear: () => void }>();

/**
 * Calls `run` once when `signal` aborts, at once if it has aborted, until the returned function is called.
 *
 * All callbacks share one listener, so that any number of calls may wait on one signal of the caller: from the eleventh
 * listener on Node warns of a leak.
 */
export function onAbort(signal: AbortSignal | undefined, run: () => void): () => void {
  if (signal === undefined) return () => undefined;
  if (signal.aborted) {
    run();
    return () => undefined;
  }
  let listener = listeners.get(signal);
  if (listener === undefined) {
    const calls = new Set<() => void>();
    const hear = (): void => {
      for (const call of calls) call();
    };
    listener = { calls, hear };
    listeners.set(signal, listener);
    signal.addEventListener('abort', hear, { once: true });
  }
  const { calls, hear } = listener;
  // A function of its own, so that the same `run` can be registered twice.
  const call = (): void => {
    run();
  };
  calls.add(call);
  return () => {
    if (!calls.delete(call) || calls.size > 0) return;
    signal.removeEventListener('abort', hear);
    listeners.delete(signal);
  };
}

/**
 * Settles as `promise` does, or rejects with `signal.reason` as soon as the signal aborts. The abort only ends the wait:
 * the work behind `promise` goes on, and its later rejection is swallowed.
 */
export function abortable<T>(promise: PromiseLike<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return Promise.resolve(promise);
  const outcome = deferred<T>();
  const ignore = onAbort(signal, () => {
    outcome.reject(reasonOf(signal));
  });
  promise.then(
    (value) => {
      ignore();
      outcome.resolve(value);
    },
    (error: unknown) => {
      ignore();
      outcome.reject(error);
    },
  );
  return outcome.promise;
}

/** A signal that must be disposed of, so that it does not stay attached to longer-lived ones. */
export interface LinkedSignal extends Disposable {
  readonly signal: AbortSignal;
  /** Aborts this signal, and none of those it is linked to. */
  abort(reason?: unknown): void;
}

const LINK_NAMES = ['abort'];
const DEADLINE_NAMES = ['abort', 'remainingMs'];

/**
 * A signal that aborts when any of `sources` does, with the same reason. Disposing it detaches it from them:
 * unlike `AbortSignal.any`, nothing depends on the garbage collector.
 */
export function linkSignals(...sources: readonly (AbortSignal | undefined)[]): LinkedSignal {
  const controller = new AbortController();
  const detach: (() => void)[] = [];
  const dispose = (): void => {
    for (const one of detach.splice(0)) one();
  };
  for (const source of sources) {
    if (source === undefined) continue;
    if (source.aborted) {
      controller.abort(source.reason);
      break;
    }
    const follow = (): void => {
      controller.abort(source.reason);
      dispose();
    };
    detach.push(onAbort(source, follow));
  }
  if (controller.signal.aborted) dispose();
  const linked = {
    signal: controller.signal,
    abort(reason?: unknown) {
      controller.abort(reason);
      dispose();
    },
    [Symbol.dispose]: dispose,
    [BESIDE_SIGNAL]: LINK_NAMES,
  };
  return linked;
}

/** A call's `{ signal, timeoutMs }` may stand for the options of a wait inside it, which gets its time as an argument. */
const CALL_NAMES = ['timeoutMs'];

/** A point in time at which a signal aborts. Dispose it when the work is done. */
export interface Deadline extends LinkedSignal {
  /** Milliseconds until the deadline; zero once it has passed. */
  remainingMs(): number;
}

/**
 * A signal that aborts with {@link DeadlineError} after `timeoutMs`, or with the reason of `options.signal` when
 * that aborts earlier. The process stays alive until then or until the deadline is disposed, so that a wait for
 * something that never happens ends with an error and not with a silent exit.
 */
export function deadline(
  runtime: Runtime,
  timeoutMs: number,
  options: { readonly signal?: AbortSignal | undefined; readonly what?: string } = {},
): Deadline {
  optionNames('deadline', options, { signal: true, what: true }, CALL_NAMES);
  numberOption('timeoutMs', timeoutMs);
  const linked = linkSignals(options.signal);
  const due = runtime.monotonic() + timeoutMs;
  const timer = linked.signal.aborted
    ? undefined
    : runtime.setTimer(
        timeoutMs,
        () => {
          linked.abort(new DeadlineError(timeoutMs, options.what));
        },
        { keepAlive: true },
      );
  linked.signal.addEventListener('abort', () => timer?.cancel());
  const limit = {
    signal: linked.signal,
    remainingMs: () => Math.max(0, due - runtime.monotonic()),
    abort(reason?: unknown) {
      linked.abort(reason);
    },
    [Symbol.dispose]() {
      timer?.cancel();
      linked[Symbol.dispose]();
    },
    [BESIDE_SIGNAL]: DEADLINE_NAMES,
  };
  return limit;
}

/**
 * Resolves after `delayMs`. Rejects with `signal.reason` when the signal aborts. The process stays alive meanwhile unless
 * `keepAlive` is false.
 *
 * @example
 * ```ts
 * await sleep(systemRuntime, 500, { signal });
 * ```
 */
export function sleep(
  runtime: Runtime,
  delayMs: number,
  options: { readonly signal?: AbortSignal | undefined; readonly keepAlive?: boolean | undefined } = {},
): Promise<void> {
  try {
    optionNames('sleep', options, { signal: true, keepAlive: true }, CALL_NAMES);
  } catch (error) {
    return Promise.reject(asError(error));
  }
  const { signal, keepAlive = true } = options;
  const over = deferred();
  let timer: Timer | undefined;
  const ignore = onAbort(signal, () => {
    timer?.cancel();
    over.reject(reasonOf(signal));
  });
  if (signal?.aborted !== true) {
    timer = runtime.setTimer(
      delayMs,
      () => {
        ignore();
        over.resolve();
      },
      { keepAlive },
    );
  }
  return over.promise;
}

/** The reason of an aborted signal, as an error even where the caller aborted with something else. */
export function reasonOf(signal: AbortSignal | undefined): Error {
  const reason: unknown = signal?.reason;
  const error = asError(reason);
  return error === reason ? error : new DOMException(error.message, 'AbortError');
}
