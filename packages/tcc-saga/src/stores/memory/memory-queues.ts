/** The queues of tasks in memory. */
import { read, type Row } from './memory-rows.js';
import type { BeginRow } from '../store.js';
import type { Queues } from '../queues.js';

const pausedByStore = new WeakMap<object, Set<string>>();

/** The definitions that are paused in the store with these rows. */
export function pausedIn(rows: Map<string, Row>): Set<string> {
  return pausedByStore.getOrInsertComputed(rows, () => new Set());
}

/** `Store.queues` over these rows. */
export function memoryQueues<Tx>(
  rows: Map<string, Row>,
  store: Pick<Queues<Tx>, 'table' | 'transaction'> & { readonly insert: (row: BeginRow) => boolean },
): Queues<Tx> {
  const isWaiting = (row: Row | undefined, definition: string): boolean =>
    row?.definition === definition && row.endedMs === undefined && row.owner === undefined;
  return {
    ...store,
    markDeleted(_tx, definition, untilMs) {
      const marks = deletedIn(rows);
      marks.set(definition, Math.max(untilMs, marks.get(definition) ?? 0));
      return Promise.resolve();
    },
    paused: () => Promise.resolve([...pausedIn(rows)]),
    setPaused(_tx, definition, isPaused) {
      pausedIn(rows)[isPaused ? 'add' : 'delete'](definition);
      return Promise.resolve();
    },
    beginAll: (_tx, all) => Promise.resolve(all.filter(store.insert).map(({ id }) => id)),
    waiting: (_tx, definition, afterId, limit) =>
      Promise.resolve(
        [...rows.values()]
          .filter((row) => isWaiting(row, definition) && row.id > afterId)
          .sort((a, b) => (a.id < b.id ? -1 : 1))
          .slice(0, limit)
          .map((row) => ({ ...read(row), createdMs: row.createdMs })),
      ),
    deleteEnded(_tx, id, mark) {
      const row = rows.get(id);
      return Promise.resolve(row?.endedMs !== undefined && row.state.includes(mark) && rows.delete(id));
    },
  };
}

const deletedUntil = new WeakMap<object, Map<string, number>>();

/** The times of `Queues.markDeleted` in the store that has these rows, by definition. */
export function deletedIn(rows: object): Map<string, number> {
  return deletedUntil.getOrInsertComputed(rows, () => new Map());
}
