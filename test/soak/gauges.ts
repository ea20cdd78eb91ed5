// The quantities that the soak samples, and those of its own process.
import { createHook } from 'node:async_hooks';
import { EventEmitter, getEventListeners } from 'node:events';

/** For each quantity, the rise from one quarter of a run to the next that is not yet growth. */
export const NOISE = {
  // A pool of ten fills its caches of 64 statements slowly.
  'prepared statements': 150,
  connections: 3,
  locks: 20,
  cursors: 2,
  sessions: 10,
  rows: 300,
  'rows of key locks': 300,
  'tables, kB': 512,
  'indexes, kB': 512,
  'heap, kB': 1_024,
  handles: 5,
  timers: 30,
  listeners: 100,
};

export type Gauge = keyof typeof NOISE;
export type Sample = Partial<Record<Gauge, number>>;

/** These fill up by design, which takes days, so they are held against their stated limit. */
export const LIMITS: Sample = { 'rows of key locks': 2 ** 20 };

/** These level off only after some minutes, when retention, vacuum and the compiler have done their work. */
export const SLOW_TO_SETTLE: readonly Gauge[] = ['rows', 'tables, kB', 'indexes, kB', 'heap, kB'];

/** Starts to track timers and listeners, and returns the function that samples this process. Needs `--expose-gc`. */
export function watchProcess(): () => Sample {
  // Node's own list of resources leaves out timers that do not keep the process alive.
  const timers = new Set<number>();
  createHook({
    init(id, type) {
      if (type === 'Timeout') timers.add(id);
    },
    destroy: (id) => void timers.delete(id),
  }).enable();
  const emitters = callersOf(EventEmitter.prototype, 'on');
  const signals = callersOf(AbortSignal.prototype, 'addEventListener');

  return () => {
    if (globalThis.gc === undefined) throw new Error('start Node with --expose-gc');
    globalThis.gc();
    const listeners = [
      ...emitters().flatMap((one) => one.eventNames().flatMap((name) => one.listeners(name))),
      ...signals().flatMap((one) => getEventListeners(one, 'abort')),
    ];
    globalThis.gc();
    const { heapUsed, arrayBuffers } = process.memoryUsage();
    return {
      'heap, kB': (heapUsed + arrayBuffers) / 1_024,
      handles: process.getActiveResourcesInfo().filter((kind) => kind !== 'Timeout').length,
      timers: timers.size,
      listeners: listeners.length,
    };
  };
}

/** Returns the function that lists the living objects on which this method has been called. */
function callersOf<T extends object>(prototype: T, method: keyof T): () => T[] {
  const known = new WeakSet<T>();
  let callers: WeakRef<T>[] = [];
  const original = prototype[method] as (...args: unknown[]) => unknown;
  Reflect.set(prototype, method, function (this: T, ...args: unknown[]): unknown {
    if (!known.has(this)) callers.push(new WeakRef(this));
    known.add(this);
    return original.apply(this, args);
  });
  return () => {
    callers = callers.filter((one) => one.deref() !== undefined);
    return callers.flatMap((one) => one.deref() ?? []);
  };
}
