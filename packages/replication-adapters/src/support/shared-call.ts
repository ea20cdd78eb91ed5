/**
 * Lets callers share calls of `work`. Each gets the result of a call that began after it asked, so a call in flight is
 * never joined: those who ask meanwhile share the next one.
 */
export function sharedCall<T>(work: () => Promise<T>): () => Promise<T> {
  let current: Promise<unknown> = Promise.resolve();
  let next: Promise<T> | undefined;
  const begin = (): Promise<T> => {
    next = undefined;
    const call = work();
    current = call;
    return call;
  };
  return () => (next ??= current.then(begin, begin));
}
