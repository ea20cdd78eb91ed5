/** Jobs as every store keeps them. */
import type { JobState } from '../core/job-state.js';

/** How many records of each job are kept. */
export const KEPT_RUNS = 100;

/** Undefined for a format that this release does not know. */
export function parseJob(text: string): JobState | undefined {
  try {
    const state = JSON.parse(text) as { readonly version?: unknown };
    return state.version === 1 ? (state as JobState) : undefined;
  } catch {
    return undefined;
  }
}
