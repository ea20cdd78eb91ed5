// Names of earlier releases.
import * as plumbing from './plumbing.js';

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const Alarm: typeof plumbing.Alarm = plumbing.Alarm;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type Alarm = plumbing.Alarm;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const backoffDelayMs: typeof plumbing.backoffDelayMs = plumbing.backoffDelayMs;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const backoffOptions: typeof plumbing.backoffOptions = plumbing.backoffOptions;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const coalesce: typeof plumbing.coalesce = plumbing.coalesce;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type CoalesceOptions = plumbing.CoalesceOptions;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const DeadlineEntry: typeof plumbing.DeadlineEntry = plumbing.DeadlineEntry;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type DeadlineEntry = plumbing.DeadlineEntry;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const Deadlines: typeof plumbing.Deadlines = plumbing.Deadlines;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type Deadlines = plumbing.Deadlines;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const describeValue: typeof plumbing.describeValue = plumbing.describeValue;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const DEFAULT_CLOCK_DRIFT: typeof plumbing.DEFAULT_CLOCK_DRIFT = plumbing.DEFAULT_CLOCK_DRIFT;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const drainOption: typeof plumbing.drainOption = plumbing.drainOption;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const isIdentifier: typeof plumbing.isIdentifier = plumbing.isIdentifier;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const MAX_IDENTIFIER_BYTES: typeof plumbing.MAX_IDENTIFIER_BYTES = plumbing.MAX_IDENTIFIER_BYTES;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type Place = plumbing.Place;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const Places: typeof plumbing.Places = plumbing.Places;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type Places = plumbing.Places;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type PlacesOptions = plumbing.PlacesOptions;
