// Names of earlier releases.
import { fileBoundStore as onThisPlatform } from '#platform';
import { clockEvents } from './events.js';
import type { HlcBoundStore } from './persisted-hlc.js';

/** @deprecated Use `clockEvents.persistFailed`. */
export const hlcPersistFailed = clockEvents.persistFailed;

/** @deprecated Import it from `@quorate/logical-clocks/file`. */
export const fileBoundStore: (path: string) => HlcBoundStore = onThisPlatform;
