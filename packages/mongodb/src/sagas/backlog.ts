// The sagas that are due, but may not start.
import {
  type Backlog,
  type DueKind,
  pagedVersion,
  QUEUED_MS,
  type WaitingChange,
} from '@quorate/tcc-saga/internal';
import type { Document } from 'mongodb';
import { NOW_MS, nowPlus } from '../expressions.js';
import type { Access } from './access.js';
import { admit } from './admission.js';
import { marked, several, STARTED_DEADLINE } from './documents.js';
import { lines } from './lines.js';
import { positions } from './positions.js';

const UNHELD = { owner: { $exists: false } };

const KINDS: Readonly<Record<DueKind, Document>> = {
  queued: { ...UNHELD, queued: 1, mailCount: 0, reason: null, $expr: { $gt: [STARTED_DEADLINE, NOW_MS] } },
  admitted: { queued: 0 },
  ending: {
    $or: [
      { reason: { $ne: null } },
      { error: { $ne: null } },
      { $expr: { $lte: [STARTED_DEADLINE, NOW_MS] } },
      { mail: /"type":"(?:cancel|skip)"/ },
    ],
  },
  untimed: { deadlineMs: null },
};

const CONDITIONS: Readonly<Record<WaitingChange, Document>> = {
  park: KINDS.queued,
  'start-deadline': { ...UNHELD, $expr: { $lte: ['$nextRunMs', NOW_MS] } },
};

const CHANGES: Readonly<Record<WaitingChange, Document>> = {
  park: { deadlineMs: STARTED_DEADLINE, nextRunMs: { $min: [STARTED_DEADLINE, nowPlus(QUEUED_MS)] } },
  'start-deadline': { deadlineMs: STARTED_DEADLINE },
};

const WAKE = { nextRunMs: { $min: ['$nextRunMs', NOW_MS] } };

/** `Store.backlog`. */
export function backlog(access: Access): Backlog {
  return {
    lines: lines(access),
    positions: positions(access),
    admit: (definition, limits) => admit(access, definition, limits),
    async due({ name, version }, kind, limit) {
      const own = { open: true, definition: name, version: pagedVersion(version) };
      // Only a constant bounds the scan of an index.
      const [first] = await access.read<{ nowMs: number }>(undefined, 'due', [
        { $match: own },
        { $limit: 1 },
        { $project: { nowMs: NOW_MS } },
      ]);
      if (first === undefined) return [];
      const found = await access.read<{ _id: string }>(undefined, kind === 'admitted' ? 'queue' : 'due', [
        { $match: { ...own, nextRunMs: { $lte: first.nowMs }, ...KINDS[kind] } },
        { $limit: limit },
        { $project: { _id: 1 } },
      ]);
      return found.map(({ _id }) => _id);
    },
    async change(ids, change) {
      const condition = { open: true, ...CONDITIONS[change] };
      const free = await access.skippingLocked(ids, async (session, some) => {
        await access.updateAll(session, { ...several(some), ...condition }, CHANGES[change]);
        return some;
      });
      return free.length;
    },
    wake: (tasks) =>
      access.skippingLocked(tasks, async (session, some) => {
        const waiting = await access.read<{ _id: string }>(session, '_id_', [
          { $match: { ...marked(some), open: true, ...UNHELD } },
          { $project: { _id: 1 } },
        ]);
        const ids = waiting.map(({ _id }) => _id);
        if (ids.length > 0) await access.updateAll(session, several(ids), WAKE);
        return ids;
      }),
  };
}
