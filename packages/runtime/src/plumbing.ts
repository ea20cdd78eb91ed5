// The part of `/internal` that earlier releases exported in public. deprecated.ts keeps those names.
export { Alarm } from './alarm.js';
export { backoffDelayMs, backoffOptions } from './backoff.js';
export { coalesce, type CoalesceOptions } from './coalesce.js';
export { DeadlineEntry, Deadlines } from './deadlines.js';
export { describeValue } from './errors.js';
export { DEFAULT_CLOCK_DRIFT } from './lease.js';
export { drainOption, isIdentifier, MAX_IDENTIFIER_BYTES } from './options.js';
export { type Place, Places, type PlacesOptions } from './places.js';
