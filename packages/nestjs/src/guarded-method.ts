import { AsyncLocalStorage } from 'node:async_hooks';
import { Inject } from '@nestjs/common';
import type { Locks } from '@quorate/distributed-lock';
import { InvalidOptionError } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import { LOCKS } from './tokens.js';

/** Runs a call of a method under a lock. */
type Guard<Args extends unknown[]> = <Result>(
  locks: Locks,
  args: Args,
  run: (signal: AbortSignal) => Promise<Result>,
) => Promise<Result | undefined>;

const signals = /* @__PURE__ */ processWide(
  'nestjs#guardSignals',
  () => new AsyncLocalStorage<AbortSignal>(),
);

/**
 * The signal that aborts when the lock of the running method is lost: the innermost one with `WithLock` or `OncePerTick`.
 * Undefined outside of such a method.
 */
export function lockSignal(): AbortSignal | undefined {
  return signals.getStore();
}

/** Replaces a method by one that runs under `guard`. The class gets the locks by an injected property. */
export function guardMethod<Args extends unknown[], Result>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<(...args: Args) => Promise<Result>>,
  guard: Guard<Args>,
): void {
  const method = descriptor.value;
  if (method === undefined) throw new InvalidOptionError(String(name), method, 'a method');
  Inject(LOCKS)(target, LOCKS);
  const guarded = function (this: { readonly [LOCKS]?: Locks }, ...args: Args): Promise<Result> {
    const locks = this[LOCKS];
    if (locks === undefined)
      throw new InvalidOptionError(
        `this of ${String(name)}`,
        this,
        'created by the container of an application that imports QuorateModule with the option locks',
      );
    // A method that another replica runs returns undefined, which its decorator says.
    return guard(locks, args, (signal) =>
      signals.run(signal, () => method.apply(this, args)),
    ) as Promise<Result>;
  };
  // Decorators further down have put metadata on the method, such as its schedule; it is found by inheritance.
  Object.setPrototypeOf(guarded, method);
  descriptor.value = Object.defineProperty(guarded, 'name', { value: method.name });
}
