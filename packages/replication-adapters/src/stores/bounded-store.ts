import { DeadlineError, type Runtime } from '@quorate/runtime';
import type { ReplicaStore } from '../store.js';

/** The default deadline of a call to a store, in milliseconds. */
export const STORE_TIMEOUT_MS = 10_000;
/** A compaction removes thousands of entries, and may take this many times as long as another call. */
export const COMPACTION_FACTOR = 6;

/** A store that can always `peek`. */
export type BoundedStore = ReplicaStore & Required<Pick<ReplicaStore, 'peek'>>;

/** The same store, whose calls reject with `DeadlineError` when it is silent. A write may still take effect then. */
export function boundedStore(store: ReplicaStore, runtime: Runtime, timeoutMs: number): BoundedStore {
  // A store takes no signal, and making one for `withDeadline` costs more than a call to a store in memory.
  const within = <T>(what: string, call: () => Promise<T>, limitMs = timeoutMs): Promise<T> =>
    new Promise((resolve, reject) => {
      const answer = call();
      const timer = runtime.setTimer(
        limitMs,
        () => {
          reject(new DeadlineError(limitMs, what));
        },
        { keepAlive: true },
      );
      void Promise.resolve(answer)
        .then(resolve, reject)
        .then(() => {
          timer.cancel();
        });
    });
  const peek = async (): ReturnType<Required<ReplicaStore>['peek']> => {
    if (store.peek !== undefined) return store.peek();
    const { notes, last } = await store.load();
    return { notes, last: last?.seq ?? 0 };
  };
  const [reading, writing] = ['reading from the store', 'writing to the store'];
  const keys = store.keys?.bind(store);
  return {
    ...(keys && { keys: (range, limit) => within(reading, () => keys(range, limit)) }),
    load: () => within(reading, () => store.load()),
    peek: () => within(reading, peek),
    get: (key) => within(reading, () => store.get(key)),
    at: (seq) => within(reading, () => store.at(seq)),
    read: (...call) => within(reading, () => store.read(...call)),
    append: (...call) => within(writing, () => store.append(...call)),
    truncate: (...call) => within(writing, () => store.truncate(...call)),
    compact: (...call) =>
      within('compacting the store', () => store.compact(...call), COMPACTION_FACTOR * timeoutMs),
  };
}
