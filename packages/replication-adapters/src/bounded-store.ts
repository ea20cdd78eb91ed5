import type { Runtime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import type { ReplicaStore } from './store.js';

/** The default deadline of a call to a store, in milliseconds. */
export const STORE_TIMEOUT_MS = 10_000;
/** A compaction removes thousands of entries, and may take this many times as long as another call. */
export const COMPACTION_FACTOR = 6;

/** The same store, whose calls reject with `DeadlineError` when it is silent. A write may still take effect then. */
export function boundedStore(
  store: ReplicaStore,
  runtime: Runtime,
  timeoutMs: number,
): Required<ReplicaStore> {
  const reading = { timeoutMs, what: 'reading from the store' };
  const writing = { timeoutMs, what: 'writing to the store' };
  const compacting = { timeoutMs: COMPACTION_FACTOR * timeoutMs, what: 'compacting the store' };
  return {
    load: () => withDeadline(runtime, reading, () => store.load()),
    peek: () =>
      withDeadline(runtime, reading, async () => {
        if (store.peek !== undefined) return store.peek();
        const { notes, last } = await store.load();
        return { notes, last: last?.seq ?? 0 };
      }),
    get: (key) => withDeadline(runtime, reading, () => store.get(key)),
    at: (seq) => withDeadline(runtime, reading, () => store.at(seq)),
    read: (...call) => withDeadline(runtime, reading, () => store.read(...call)),
    append: (...call) => withDeadline(runtime, writing, () => store.append(...call)),
    truncate: (...call) => withDeadline(runtime, writing, () => store.truncate(...call)),
    compact: (...call) => withDeadline(runtime, compacting, () => store.compact(...call)),
  };
}
