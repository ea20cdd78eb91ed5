import { platform } from '#platform';
import { numberOption, type Runtime, seededRandom, type Timer } from '@quorate/runtime';
import { optionNames } from './values/options.js';
import { popHeap, pushHeap } from './collections/heap.js';
import { type CountsTimers, TIMERS_RUN } from './scheduling/timers-run.js';

/** The starting point of a {@link VirtualRuntime}. */
export interface VirtualRuntimeOptions {
  /**
   * Seed of `random` and `randomBytes`.
   * @defaultValue 1
   */
  readonly seed?: number;
  /**
   * The wall clock at the start, in milliseconds since the Unix epoch.
   * @defaultValue 2020-01-01T00:00:00Z
   */
  readonly startMs?: number;
}

/**
 * A {@link Runtime} whose time passes only when it is told to. The same seed and the same calls give the same
 * run. Between two timers every promise callback that can run does run.
 */
export interface VirtualRuntime extends Runtime {
  /** Lets `durationMs` pass and runs the timers that fall due, in the order of their times. */
  advance(durationMs: number): Promise<void>;
  /**
   * Lets time pass from timer to timer until `done` holds. Rejects when no timer is left or `timeoutMs` of virtual
   * time have passed before that.
   */
  runUntil(done: () => boolean, timeoutMs?: number): Promise<void>;
  /** Moves the wall clock, forwards or backwards, and leaves the monotonic clock alone. */
  jumpWallClock(byMs: number): void;
  /** The number of timers that are set. */
  readonly pendingTimers: number;
}

interface PendingTimer {
  readonly at: number;
  /** Timers of one instant run in the order in which they were set. */
  readonly order: number;
  readonly run: () => void;
  cancelled: boolean;
}

/** A {@link VirtualRuntime} that starts at zero on its monotonic clock. */
export function createVirtualRuntime(options: VirtualRuntimeOptions = {}): VirtualRuntime {
  optionNames('createVirtualRuntime', options, { seed: true, startMs: true });
  const random = seededRandom(options.seed ?? 1);
  let wallOffset = numberOption('startMs', options.startMs ?? Date.UTC(2020, 0, 1), {
    min: Number.NEGATIVE_INFINITY,
  });
  let time = 0;
  let orders = 0;
  let timersRun = 0;
  let cancelledInHeap = 0;
  const heap: PendingTimer[] = [];

  /** The next timer that was not cancelled, left in place. */
  const peek = (): PendingTimer | undefined => {
    while (heap[0]?.cancelled === true) {
      popHeap(heap, before);
      cancelledInHeap--;
    }
    return heap[0];
  };
  /** Runs the next timer if it is due by `until`. */
  const step = (until: number): boolean => {
    const next = peek();
    if (next === undefined || next.at > until) return false;
    popHeap(heap, before);
    time = Math.max(time, next.at);
    next.cancelled = true;
    timersRun++;
    next.run();
    return true;
  };

  const runtime: VirtualRuntime & CountsTimers = {
    [TIMERS_RUN]: () => timersRun,
    now: () => Math.floor(wallOffset + time),
    monotonic: () => time,
    random,
    randomBytes: (size) => Uint8Array.from({ length: size }, () => Math.floor(random() * 256)),
    setTimer(delayMs, run): Timer {
      numberOption('delayMs', delayMs, { min: Number.NEGATIVE_INFINITY });
      const timer: PendingTimer = { at: time + Math.max(0, delayMs), order: orders++, run, cancelled: false };
      pushHeap(heap, timer, before);
      return {
        cancel() {
          if (timer.cancelled) return;
          timer.cancelled = true;
          cancelledInHeap++;
        },
      };
    },
    async advance(durationMs) {
      const until = time + numberOption('durationMs', durationMs);
      do await settle();
      while (step(until));
      time = until;
    },
    async runUntil(done, timeoutMs = 3_600_000) {
      const until = time + numberOption('timeoutMs', timeoutMs);
      for (;;) {
        await settle();
        if (done()) return;
        if (!step(until)) {
          const reason =
            peek() === undefined ? 'no timer is left' : `${String(timeoutMs)} ms of virtual time passed`;
          throw new Error(`runUntil: ${reason} before the condition held`);
        }
      }
    },
    jumpWallClock(byMs) {
      wallOffset += numberOption('byMs', byMs, { min: Number.NEGATIVE_INFINITY });
    },
    get pendingTimers() {
      return heap.length - cancelledInHeap;
    },
  };
  return runtime;
}

/** Resolves when every promise callback that was ready has run, and all callbacks that these made ready. */
function settle(): Promise<void> {
  return new Promise((resolve) => {
    platform.nextTurn(resolve);
  });
}

function before(a: PendingTimer, b: PendingTimer): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
