/** Adds what to do to the error of a client. The error stays the same object, because callers test its class and its code. */
import { isError } from './thrown-values.js';

const advised = /* @__PURE__ */ new WeakSet<Error>();

/** Appends the advice to the message of an error, once, and returns the error. */
export function addAdvice<E>(error: E, advice: string | undefined): E {
  if (advice === undefined || !isError(error) || advised.has(error)) return error;
  advised.add(error);
  Reflect.set(error, 'message', `${error.message} (${advice})`);
  return error;
}

/** Whether the error already says what to do. */
export function hasAdvice(error: unknown): boolean {
  return isError(error) && advised.has(error);
}
