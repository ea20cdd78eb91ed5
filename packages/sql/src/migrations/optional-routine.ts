/** Routines that only make a statement faster, so that a part also works before their migration has run. */
import { sqlStateOf } from '../core/classify.js';

/** The function or its schema does not exist, or the role may not call it. */
const UNAVAILABLE = new Set<string | undefined>(['42883', '3F000', '42501']);
/** The calls that do without the routines, before those are tried again. */
const CALLS_WITHOUT = 1_000;

/**
 * Makes a guard for calls of a migration's routines outside of a transaction. The guard resolves with `undefined` while the
 * routines are unavailable, and the call has then had no effect.
 *
 * A refused call aborts a transaction that is open on its connection. With `mayCall`, no call is made until that has said yes.
 */
export function optionalRoutine(
  mayCall?: () => Promise<boolean>,
): <T>(call: () => Promise<T>) => Promise<T | undefined> {
  let without = 0;
  let isAllowed = mayCall === undefined;
  return async (call) => {
    if (without-- > 0) return undefined;
    try {
      isAllowed ||= (await mayCall?.()) === true;
      if (isAllowed) return await call();
    } catch (error) {
      if (!UNAVAILABLE.has(sqlStateOf(error))) throw error;
    }
    without = CALLS_WITHOUT;
    return undefined;
  };
}
