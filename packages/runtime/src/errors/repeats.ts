/** Keeps an outage from flooding a log: a failure is written once, and then counted. */
import { QuorateError } from './errors.js';
import type { Runtime } from '../runtime.js';

const WINDOW_MS = 60_000;
/** Of failures that differ only in names and numbers, this many are written in each window. */
const TEXTS_PER_KIND = 10;
/** Bounds the memory for failures that all differ. */
const MAX_KINDS = 100;

/** The failures of one kind since `sinceMs`. */
interface Window {
  readonly sinceMs: number;
  readonly written: Set<string>;
  skipped: number;
}

/** Passes errors on to `write`, without repeats. The first one after a minute says how many were left out. */
export function withoutRepeats(
  runtime: Pick<Runtime, 'monotonic'>,
  write: (error: QuorateError) => void,
): (error: QuorateError) => void {
  const windows = new Map<string, Window>();
  return (error) => {
    const { code, message, cause } = error;
    const kind = message.replaceAll(/"[^"]*"|\d+/g, '_');
    const nowMs = runtime.monotonic();
    const window = windows.get(kind);
    if (window !== undefined && nowMs - window.sinceMs < WINDOW_MS) {
      if (window.written.has(message) || window.written.size >= TEXTS_PER_KIND) {
        window.skipped++;
        return;
      }
      window.written.add(message);
      write(error);
      return;
    }
    if (window === undefined && windows.size >= MAX_KINDS) windows.clear();
    windows.set(kind, { sinceMs: nowMs, written: new Set([message]), skipped: 0 });
    const skipped = window?.skipped ?? 0;
    const counted = `${message.slice(code.length + 2)} (and ${String(skipped)} more like it since the last report)`;
    write(skipped === 0 ? error : new QuorateError(code, counted, { cause }));
  };
}

const FLOOD = { burst: 10, everyMs: 1_000 };

/** Returns a function that admits the same text ten times at once, and from then on once a second. */
export function floodGate(runtime: Pick<Runtime, 'monotonic'>): (text: string) => boolean {
  /** The time at which each text has its whole burst again. */
  const restedAt = new Map<string, number>();
  return (text) => {
    const nowMs = runtime.monotonic();
    const nextMs = Math.max(restedAt.get(text) ?? nowMs, nowMs) + FLOOD.everyMs;
    if (nextMs > nowMs + FLOOD.burst * FLOOD.everyMs) return false;
    if (!restedAt.has(text) && restedAt.size >= MAX_KINDS) restedAt.clear();
    restedAt.set(text, nextMs);
    return true;
  };
}
