/** A promise that is settled from outside. */
export interface Deferred<T> {
  readonly promise: Promise<T>;
  readonly resolve: (value: T | PromiseLike<T>) => void;
  readonly reject: (reason: unknown) => void;
}

/**
 * A promise with the functions that settle it, as from `Promise.withResolvers`. A rejection that nobody waits for
 * is unhandled, as with any promise: add `promise.catch(() => undefined)` where that is not an error.
 */
export function deferred<T = void>(): Deferred<T> {
  return Promise.withResolvers<T>();
}
