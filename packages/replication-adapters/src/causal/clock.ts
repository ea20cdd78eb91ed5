import { createHlc, type HlcClock } from '@quorate/logical-clocks';
import type { Runtime } from '@quorate/runtime';

/** A member with a wrong clock must not hold up the others: its times are accepted however far ahead they are. */
export function clockOf(disk: string, runtime: Runtime): HlcClock {
  return createHlc({ node: disk, runtime, maxDriftMs: Number.MAX_SAFE_INTEGER });
}
