// The part of `/internal` that earlier releases exported in public. deprecated.ts keeps those names.
export { Alarm } from './scheduling/alarm.js';
export { backoffDelayMs, backoffOptions } from './scheduling/backoff.js';
export { coalesce, type CoalesceOptions } from './scheduling/coalesce.js';
export { DeadlineEntry, Deadlines } from './scheduling/deadlines.js';
export { describeValue } from './errors/errors.js';
export { DEFAULT_CLOCK_DRIFT } from './leases/lease.js';
export { drainOption, isIdentifier, MAX_IDENTIFIER_BYTES } from './values/options.js';
export { type Place, Places, type PlacesOptions } from './scheduling/places.js';
