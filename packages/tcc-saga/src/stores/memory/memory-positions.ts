/** `Backlog.positions` in memory. */
import type { Runtime } from '@quorate/runtime';
import { read, type Row } from './memory-rows.js';
import type { Positions } from '../positions.js';

/** The positions of the store with these rows. */
export function memoryPositions(rows: ReadonlyMap<string, Row>, runtime: Runtime): Positions {
  const open = (): Row[] => [...rows.values()].filter(({ endedMs }) => endedMs === undefined);
  return {
    endingLeases: (definitions, agoMs, aheadMs) =>
      Promise.resolve(
        open()
          .filter(({ owner }) => owner !== undefined)
          .filter((row) =>
            definitions.some((one) => one.name === row.definition && one.version === row.version),
          )
          .map(({ id, nextRunMs }) => ({ id, leftMs: nextRunMs - runtime.now() }))
          .filter(({ leftMs }) => leftMs >= -agoMs && leftMs <= aheadMs),
      ),
    read: (ids) =>
      Promise.resolve(
        open().flatMap((row) => (ids.includes(row.id) ? { ...read(row), owner: row.owner } : [])),
      ),
    moveToFront(definition, ids) {
      const due = open().filter((row) => row.definition === definition && row.nextRunMs <= runtime.now());
      const firstMs = due.reduce(
        (ms, row) => (ids.includes(row.id) ? ms : Math.min(ms, row.nextRunMs)),
        Infinity,
      );
      for (const row of firstMs === Infinity ? [] : due)
        if (ids.includes(row.id)) row.nextRunMs = firstMs - ids.length + ids.indexOf(row.id);
      return Promise.resolve();
    },
  };
}
