// Names of earlier releases.
import { ringEvents } from './membership.js';

/** @deprecated Use `ringEvents.membership`. */
export const membershipEvents = ringEvents.membership;

/** @deprecated Use `ringEvents.nodeRefused`. */
export const nodeRefusedEvents = ringEvents.nodeRefused;

/** @deprecated Use `ringEvents.listenerFailed`. */
export const listenerFailedEvents = ringEvents.listenerFailed;
