/**
 * Background work inherits nothing. A handler, step, job, hook or loop never runs in the asynchronous context of the code that
 * started or woke it, which may hold a lock, a session or a tenant. Whatever should travel is stored in headers.
 */
import { platform } from '#platform';
import { QuorateError } from './errors/errors.js';

/**
 * Restores a context, such as a tenant, from the stored headers of a message or saga, and calls `work` in it:
 * `(headers, work) => tenant.run(headers['tenant'], work)`. It may be async. If it throws, the attempt fails.
 */
export type RestoreContext = (
  headers: Readonly<Record<string, string>>,
  work: () => Promise<unknown>,
) => unknown;

/** Calls `run` now, where every `AsyncLocalStorage` is empty. */
export function detached<T>(run: () => T): T {
  return platform.detached(run);
}

/** Calls `work` through the user's hook, if there is one. The hook cannot hide the result or the failure of the work. */
export function inRestoredContext<T>(
  restore: RestoreContext | undefined,
  headers: Readonly<Record<string, string>>,
  work: () => T,
): T | Promise<Awaited<T>> {
  return restore === undefined ? work() : throughHook(restore, headers, work);
}

async function throughHook<T>(
  restore: RestoreContext,
  headers: Readonly<Record<string, string>>,
  work: () => T,
): Promise<Awaited<T>> {
  let outcome: Promise<Awaited<T>> | undefined;
  const start = async (): Promise<Awaited<T>> => await work();
  await restore({ ...headers }, () => {
    outcome ??= start();
    // The hook may drop this promise.
    outcome.catch(() => undefined);
    return outcome;
  });
  // A late call gets this error too, and starts nothing.
  outcome ??= Promise.reject(
    new QuorateError(
      'CONTEXT_NOT_RESTORED',
      'restoreContext returned without calling work; call it, and return its promise',
    ),
  );
  return await outcome;
}
