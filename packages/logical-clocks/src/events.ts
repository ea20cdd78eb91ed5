import { eventChannel } from '@quorate/runtime';
import type { NodeId } from './core/node-id.js';

/** A bound could not be saved. The clock continues below the old one and tries again. */
export interface HlcPersistFailed {
  readonly node: NodeId;
  /** The bound that is still saved, in milliseconds since the epoch. */
  readonly boundMs: number;
  /** The error of the store. */
  readonly error: unknown;
}

/** The events of this package, on `quorate:logical-clocks:<event>`. */
export const clockEvents = Object.freeze({
  persistFailed: eventChannel<HlcPersistFailed>('logical-clocks', 'persist-failed'),
});
