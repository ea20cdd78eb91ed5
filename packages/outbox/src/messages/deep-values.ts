import { isError } from '@quorate/runtime/internal';

/** The result of a recursive walk, or that of `otherwise` if the value is nested more deeply than the stack allows. */
export function unlessTooDeep<T>(walk: () => T, otherwise: () => T): T {
  try {
    return walk();
  } catch (cause) {
    if (isError(cause) && cause.name === 'RangeError') return otherwise();
    throw cause;
  }
}
