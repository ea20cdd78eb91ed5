import { sleep, systemRuntime } from '@quorate/runtime';

/** Only what hangs is to be ended: it is beyond every lease and default backoff that a short fault can cause. */
export const PATIENCE_MS = 120_000;

/** Matches the health of a replica that blames a queue. */
export const NAMES_A_QUEUE = /the (?:topic|task|saga) "/;

export const pause = (ms: number): Promise<void> => sleep(systemRuntime, ms);

/** Polls until the condition holds. Throws after {@link PATIENCE_MS}, and says what did not happen. */
export async function until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
  const due = systemRuntime.monotonic() + PATIENCE_MS;
  while (!(await holds())) {
    if (systemRuntime.monotonic() > due) throw new Error(`waited in vain until ${what}`);
    await pause(100);
  }
}
