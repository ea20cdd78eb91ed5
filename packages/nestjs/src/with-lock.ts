import type { AcquireOptions } from '@quorate/distributed-lock';
import { optionNames } from '@quorate/runtime';
import { guardMethod } from './guarded-method.js';

/**
 * Lets a method run only while it holds a lock, on all replicas of the service together.
 *
 * `key` names the lock, or computes its name from the arguments: `@WithLock((order: Order) => `order/${order.id}`)`. A call
 * waits until the lock is free, at most `options.waitMs`. It rejects as `Locks.using` does: with `LockTimeoutError`, with
 * the error of the method, or with `LockLostError` if the lock was lost meanwhile; {@link lockSignal} tells the method so at
 * once. The lock cannot be entered twice: a method that calls another one with the same key waits for itself.
 */
export function WithLock<Args extends unknown[] = []>(
  key: string | ((...args: Args) => string),
  options: AcquireOptions = {},
): <Result>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<(...args: [...Args, ...never[]]) => Promise<Result>>,
) => void {
  optionNames('WithLock', options, {
    waitMs: true,
    signal: true,
    fair: true,
    leaseMs: true,
    atLeastMs: true,
    overdueMs: true,
  });
  return (target, name, descriptor) => {
    guardMethod(target, name, descriptor, (locks, args, run) => {
      const keyOfCall = typeof key === 'string' ? key : key(...(args as unknown as Args));
      return locks.using(keyOfCall, options, run);
    });
  };
}
