import { retry, systemRuntime } from '@quorate/runtime';
import type { Site } from './row.js';

/**
 * Starts a part whose start rejects at its deadline, which on a busy machine can pass before any fault. The first copy is
 * started again, as by a supervisor. The copy that takes over is not: by then the deadline is what is tested.
 */
export function firstStart<T>({ copy }: Site, start: () => Promise<T>): Promise<T> {
  return copy === 0 ? retry(systemRuntime, start, { attempts: 20, maxMs: 1_000 }) : start();
}
