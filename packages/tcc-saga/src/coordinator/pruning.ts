/** Pruning that spares what a living saga needs: the earlier runs of a loop that goes on, and the children of a parent that does. */
import type { SagaRecord } from '../core/saga.js';
import type { OldInstance, Store } from '../stores/store.js';
import { latestRuns } from './children.js';

/** Makes the function that deletes the next batch, for one call of `prune`. */
export function pruner(store: Store): (olderThanMs: number, batchSize: number) => Promise<number> {
  let spared = 0;
  return async (olderThanMs, batchSize) => {
    let deleted = 0;
    while (deleted < batchSize) {
      const old = await store.oldest(olderThanMs, spared, batchSize);
      const needed = await neededAmong(store, old);
      const free = old.flatMap(({ id }, at) => (needed.has(id) ? [] : [{ id, at }]));
      const taken = free.slice(0, batchSize - deleted);
      const ids = taken.map(({ id }) => id);
      const count = ids.length === 0 ? 0 : await store.prune(olderThanMs, ids.length, ids);
      deleted += count;
      spared += (free[taken.length]?.at ?? old.length) - count;
      if (old.length < batchSize) break;
    }
    return deleted;
  };
}

async function neededAmong(store: Store, old: readonly OldInstance[]): Promise<Set<string>> {
  const ties = old.map(({ id, record }) => {
    const { parent, continuedAs, firstRun } = record as SagaRecord;
    return { id, parent, continuedAs, loop: firstRun ?? id };
  });
  const parents = [...new Set(ties.flatMap(({ parent }) => parent ?? []))];
  const filter = { ids: parents, unfinished: true, limit: parents.length };
  const living = new Set((parents.length === 0 ? [] : await store.find(filter)).map(({ id }) => id));
  // Any run of a loop leads to its latest one.
  const runOf = new Map(
    ties.flatMap(({ loop, continuedAs }) => (continuedAs === undefined ? [] : [[loop, continuedAs]])),
  );
  const latest = await latestRuns(store, [...runOf.values()]);
  const isNeeded = ({ parent, loop }: (typeof ties)[number]): boolean => {
    const run = latest.get(runOf.get(loop) ?? '');
    return living.has(parent ?? '') || (run !== undefined && run.endedMs === undefined);
  };
  return new Set(ties.filter(isNeeded).map(({ id }) => id));
}
