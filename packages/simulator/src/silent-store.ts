import { numberOption, optionNames } from '@quorate/runtime';
import { isPromise } from '@quorate/runtime/internal';
import type { Simulation } from './simulation.js';

/** Options of {@link silentStore}. */
export interface SilentStoreOptions {
  /** Its name in the list of faults. */
  readonly name: string;
  /** The period in which silences begin, in milliseconds of virtual time from now. */
  readonly durationMs: number;
  /** The number of silences. @defaultValue 3 */
  readonly count?: number;
}

/**
 * Wraps a store, or any object with asynchronous methods, and draws times at which its connections fall silent.
 *
 * A call that begins or would be answered during a silence never settles, whatever its signal says. Half of those that begin
 * then still reach the store. Later calls work, as new connections do after a fail-over.
 */
export function silentStore<Store extends object>(
  simulation: Simulation,
  store: Store,
  options: SilentStoreOptions,
): Store {
  optionNames('silentStore', options, { name: true, durationMs: true, count: true });
  const { name, durationMs, count = 3 } = options;
  numberOption('durationMs', durationMs);
  const random = simulation.stream(`silence of ${name}`);
  let silences = 0;
  for (let left = numberOption('count', count); left > 0; left--) {
    simulation.fault({
      name: `${name} is silent`,
      atMs: simulation.nowMs + random() * durationMs,
      durationMs: (random() * durationMs) / 6,
      begin() {
        silences++;
        return () => {
          silences--;
        };
      },
    });
  }
  const never = (): Promise<never> => new Promise(() => undefined);
  return new Proxy(store, {
    get(_, key) {
      const member: unknown = Reflect.get(store, key);
      if (typeof member !== 'function') return member;
      return (...values: unknown[]): unknown => {
        const isSilent = silences > 0;
        // Only a call shows whether a method is asynchronous, unless it is declared so.
        if (isSilent && member.constructor.name === 'AsyncFunction' && random() < 0.5) return never();
        const result: unknown = Reflect.apply(member, store, values);
        if (!isPromise(result)) return result;
        return result.finally(() => (isSilent || silences > 0 ? never() : undefined));
      };
    },
  });
}
