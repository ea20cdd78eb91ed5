// `@quorate/replicated-log/lock`. The locks moved up into a package that depends on this one, so it cannot re-export them.
// Each name is still declared: a missing one would fail the import before the error below could say where it went.
import { QuorateError } from '@quorate/runtime';

function moved(): unknown {
  throw new QuorateError(
    'MODULE_MOVED',
    '@quorate/replicated-log/lock has moved: import LockMachine and replicatedLockSpace from ' +
      '@quorate/distributed-lock/replicated-log. The lock space keeps the leases itself.',
  );
}

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const LockMachine = moved();

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const LockTable = moved();

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const MAX_LEASE_MS = moved();

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const claimKey = moved();

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const decodeLockCommand = moved();

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const encodeLockCommand = moved();

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const keepLeases = moved();
