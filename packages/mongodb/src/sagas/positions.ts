// Moves interrupted sagas to the front of their queues.
import { type EndingLease, inBothFormats, type Positions, SWEPT_ROWS } from '@quorate/tcc-saga/internal';
import { literal, NOW_MS } from '../expressions.js';
import type { Access } from './access.js';
import { several, storedInstanceOf, type Timed } from './documents.js';
import { serverTime } from './task-table.js';

/** `Backlog.positions`. */
export function positions(access: Access): Positions {
  return {
    async endingLeases(definitions, agoMs, aheadMs) {
      const nowMs = await serverTime(access, undefined);
      const range = { open: true, nextRunMs: { $gte: nowMs - agoMs, $lte: nowMs + aheadMs } };
      const each = inBothFormats(definitions).map(({ name, version }) => ({
        ...range,
        definition: name,
        version,
      }));
      return access.read<EndingLease>(undefined, 'due', [
        { $match: { $or: each } },
        { $sort: { nextRunMs: -1 } },
        { $limit: SWEPT_ROWS },
        { $match: { owner: { $exists: true } } },
        { $project: { id: '$_id', leftMs: { $toDouble: { $subtract: ['$nextRunMs', NOW_MS] } } } },
      ]);
    },
    async read(ids) {
      const found = await access.read<Timed>(undefined, '_id_', [
        { $match: { ...several(ids), open: true } },
        { $set: { input: 'null', mail: '' } },
      ]);
      return found.sort((a, b) => a.createdMs - b.createdMs).map(storedInstanceOf);
    },
    async moveToFront(definition, ids) {
      const firstMs = await firstDueMs(access, definition, ids);
      if (firstMs === Infinity) return;
      const isDue = { open: true, $expr: { $lte: ['$nextRunMs', NOW_MS] } };
      const nextRunMs = { $add: [firstMs - ids.length, { $indexOfArray: [literal(ids), '$_id'] }] };
      await access.skippingLocked(ids, async (session, some) => {
        await access.updateAll(session, { ...several(some), ...isDue }, { nextRunMs });
        return some;
      });
    },
  };
}

/** The earliest time among the other sagas that are due. It steps through the index from each version to the next. */
async function firstDueMs(access: Access, definition: string, except: readonly string[]): Promise<number> {
  for (let [version, firstMs] = [-Infinity, Infinity]; ;) {
    const [first] = await access.read<Pick<Timed, 'version' | 'nextRunMs' | 'nowMs'>>(undefined, 'due', [
      { $match: { open: true, definition, version: { $gt: version }, _id: { $nin: except } } },
      { $sort: { version: 1, nextRunMs: 1 } },
      { $limit: 1 },
      { $project: { version: 1, nextRunMs: 1, nowMs: NOW_MS } },
    ]);
    if (first === undefined) return firstMs;
    version = first.version;
    if (first.nextRunMs <= first.nowMs) firstMs = Math.min(firstMs, first.nextRunMs);
  }
}
