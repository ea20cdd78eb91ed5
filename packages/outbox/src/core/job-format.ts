/** Jobs as every store keeps them. */
import type { JobState } from './job-state.js';

/** How many records of each job are kept. */
export const KEPT_RUNS = 100;

/** Undefined for a corrupt row, or a format that this release does not know. */
export function parseJob(text: string): JobState | undefined {
  try {
    const state = JSON.parse(text) as { readonly version?: unknown; readonly runs?: unknown };
    return state.version === 1 && Array.isArray(state.runs) ? (state as JobState) : undefined;
  } catch {
    return undefined;
  }
}
