// Names of earlier releases.
import { ringEvents } from './membership.js';
import * as plumbing from './plumbing.js';

/** @deprecated Use `ringEvents.membership`. */
export const membershipEvents = ringEvents.membership;

/** @deprecated Use `ringEvents.nodeRefused`. */
export const nodeRefusedEvents = ringEvents.nodeRefused;

/** @deprecated Use `ringEvents.listenerFailed`. */
export const listenerFailedEvents = ringEvents.listenerFailed;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const resolveOptions: typeof plumbing.resolveOptions = plumbing.resolveOptions;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const hashKey: typeof plumbing.hashKey = plumbing.hashKey;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const hashOption: typeof plumbing.hashOption = plumbing.hashOption;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const mix32: typeof plumbing.mix32 = plumbing.mix32;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const md5Words: typeof plumbing.md5Words = plumbing.md5Words;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const changeMembers: typeof plumbing.changeMembers = plumbing.changeMembers;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type MemberChange = plumbing.MemberChange;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const resolveNodes: typeof plumbing.resolveNodes = plumbing.resolveNodes;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type Weights = plumbing.Weights;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const buildPoints: typeof plumbing.buildPoints = plumbing.buildPoints;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const pointEnds: typeof plumbing.pointEnds = plumbing.pointEnds;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type Points = plumbing.Points;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const slotAt: typeof plumbing.slotAt = plumbing.slotAt;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const walkSlots: typeof plumbing.walkSlots = plumbing.walkSlots;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const readSnapshot: typeof plumbing.readSnapshot = plumbing.readSnapshot;
