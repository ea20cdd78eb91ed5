// Shared by the packages of this toolkit alone. Anything here may change in any release.
export * from './plumbing.js';
export { CLOSE_GRACE_MS, settleWithin, withDeadline } from './bounded-waits.js';
export { FairShare, type FairShareOptions, type Slot } from './fair-share.js';
export { worstHealth } from './health.js';
export { type Debt, HealthTracker, type HealthTrackerOptions, OVERDUE_MS } from './health-tracker.js';
export { popHeap, pushHeap } from './heap.js';
export {
  type HeldLease,
  holdLease,
  type HoldLeaseOptions,
  Lease,
  type LeaseOptions,
  renewalSchedule,
} from './held-lease.js';
export { editDistance } from './options.js';
export { type Loop, type LoopOptions, startLoop, type Turn } from './loop.js';
export { TimeSlice } from './time-slice.js';
export { SortedKeys } from './sorted-keys.js';
export {
  describeIssues,
  type StandardSchemaV1,
  validate,
  type Validated,
  type Validator,
} from './standard-schema.js';
export { type EncodedValue, UnstorableValueError, ValueCodec } from './value-codec.js';
export { compareUtf8, countBelow, SortedSet } from './sorted-set.js';
export { isOutage } from './outage.js';
