import { once, type OnceOptions } from '@quorate/distributed-lock/cron';
import { optionNames } from '@quorate/runtime';
import { guardMethod } from './guarded-method.js';

/** Options of {@link OncePerTick}. */
export interface OncePerTickOptions extends OnceOptions {
  /**
   * Names the job, the same on every replica.
   * @defaultValue the class and the method, such as `InvoiceJobs.closeMonth`
   */
  readonly name?: string;
}

/** The metadata in which `@Interval` of `@nestjs/schedule` keeps its period. */
const INTERVAL = 'SCHEDULE_INTERVAL_OPTIONS';

/**
 * Lets a scheduled method run on one replica at each tick, and not on all: write it beside `@Cron` or `@Interval` of
 * `@nestjs/schedule`. The other replicas leave the tick out. For what holds if clocks differ or a process is killed, see
 * `once` of `@quorate/distributed-lock/cron`.
 *
 * `@Interval` counts from the start of each replica, so their ticks differ. There `atLeastMs` defaults to nearly the whole
 * interval, for which the lock stays taken. After a replica was killed, up to two intervals pass without a run.
 */
export function OncePerTick(
  options: OncePerTickOptions = {},
): (
  target: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<() => Promise<void>>,
) => void {
  optionNames('OncePerTick', options, { name: true, atLeastMs: true, leaseMs: true });
  return (target, method, descriptor) => {
    const { name = `${target.constructor.name}.${String(method)}`, ...rest } = options;
    guardMethod(target, method, descriptor, (locks, _, run) =>
      once(locks, name, run, { ...intervalOptions(Reflect.get(target, method) as object), ...rest }),
    );
  };
}

/** Read at each call, because `@Interval` may be applied after this decorator. */
function intervalOptions(method: object): OnceOptions {
  const interval = Reflect.getMetadata(INTERVAL, method) as { readonly timeout?: number } | undefined;
  if (interval?.timeout === undefined) return {};
  // The margin frees the lock before the next tick of the replica that holds it.
  return { atLeastMs: interval.timeout - Math.min(5_000, interval.timeout / 10) };
}
