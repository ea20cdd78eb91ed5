// Names of earlier releases.
import { storageEvents } from './events.js';

/** @deprecated Use `storageEvents.groupCommitted`. */
export const groupCommitted = storageEvents.groupCommitted;

/** @deprecated Use `storageEvents.tailRepaired`. */
export const tailRepaired = storageEvents.tailRepaired;

/** @deprecated Use `storageEvents.storageFailed`. */
export const storageFailed = storageEvents.storageFailed;
