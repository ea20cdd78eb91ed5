// The lines in which tasks wait for the limits of their keys.
import {
  ASIDE_MS,
  firstInLine,
  type Front,
  idsOf,
  type Lines,
  MAX_LINES,
  pagedVersion,
  type ParkRequest,
  PRIORITIES,
  stateEnd,
} from '@quorate/tcc-saga/internal';
import type { ClientSession, Document } from 'mongodb';
import { literal, NOW_MS, nowPlus } from '../expressions.js';
import type { Access } from './access.js';
import { instanceOf, type SagaDocument, several, STARTED_DEADLINE, withPriority } from './documents.js';
import { serverTime } from './task-table.js';

interface Entry extends Readonly<Record<'hasLeft' | 'isWoken', boolean>> {
  readonly id: string;
  readonly held?: true;
  readonly priority: number;
  readonly dueMs: number;
  readonly createdMs: number;
}

const IS_IN_LINE = { $eq: ['$asideFence', '$fence'] };
const LENGTH = { $strLenCP: '$state' };
const END_LENGTH = stateEnd('limit').length;
const END = { $substrCP: ['$state', { $max: [0, { $subtract: [LENGTH, END_LENGTH] }] }, END_LENGTH] };

/** `Backlog.lines`. */
export function lines(access: Access): Lines {
  return {
    async names() {
      const found = await access.read<{ _id: string }>(undefined, 'aside', [
        { $match: { asideKey: { $gt: '' } } },
        { $group: { _id: '$asideKey' } },
        { $limit: MAX_LINES },
      ]);
      return found.map(({ _id }) => _id);
    },
    async due({ name, version }, end, limit) {
      const nowMs = await serverTime(access, undefined);
      const due = {
        open: true,
        definition: name,
        version: pagedVersion(version),
        nextRunMs: { $lte: nowMs },
      };
      const found: SagaDocument[] = [];
      for (const priority of PRIORITIES)
        found.push(
          ...(await access.read<SagaDocument>(undefined, 'ready', [
            { $match: { ...due, ...withPriority(priority) } },
            { $sort: { nextRunMs: end === 'newest' ? -1 : 1 } },
            { $limit: limit },
            { $match: { owner: { $exists: false }, deadlineMs: { $not: { $lte: nowMs } } } },
            { $set: { mail: '' } },
          ])),
        );
      return found.map((task) => ({ ...instanceOf(task), fence: task.fence, characters: task.input.length }));
    },
    join: (tasks, owner) =>
      access.skippingLocked(tasks, (session, some) => join(access, session, some, owner)),
    async wake(turns) {
      const fronts: Front[] = [];
      for (const { line, count } of turns) fronts.push(await wake(access, line, count));
      return fronts;
    },
  };
}

async function join(
  access: Access,
  session: ClientSession,
  tasks: readonly ParkRequest[],
  owner: string | undefined,
): Promise<string[]> {
  const found = await access.read<Pick<SagaDocument, '_id' | 'state' | 'fence' | 'mailCount'>>(
    session,
    '_id_',
    [
      { $match: { ...several(idsOf(tasks)), open: true, owner: owner ?? null } },
      { $project: { state: 1, fence: 1, mailCount: 1 } },
    ],
  );
  const byId = new Map(found.map((task) => [task._id, task]));
  const same = tasks.filter(({ id, mark, fence, mailCount }) => {
    const task = byId.get(id);
    return task?.fence === fence && task.mailCount === mailCount && task.state.includes(mark);
  });
  for (const line of new Set(same.map((task) => task.line))) {
    const members = same.filter((task) => task.line === line);
    await access.updateAll(session, several(idsOf(members)), {
      asideKey: literal(line),
      asideFence: '$fence',
      asidePriority: { $ifNull: ['$priority', 0] },
      asideDueMs: dueTimeOf(members),
      state: stateWith('limit'),
      deadlineMs: STARTED_DEADLINE,
      nextRunMs: { $min: [STARTED_DEADLINE, nowPlus(ASIDE_MS)] },
      ...(owner !== undefined && { owner: '$$REMOVE', attempts: { $subtract: ['$attempts', 1] } }),
    });
  }
  return idsOf(same);
}

/** The expression for the due time of each of these tasks. One without a delay gets none. */
function dueTimeOf(tasks: readonly ParkRequest[]): Document {
  const delayed = tasks.filter(({ dueMs }) => dueMs !== undefined);
  const given = { $arrayElemAt: [delayed.map(({ dueMs }) => dueMs), '$$at'] };
  return {
    $let: {
      vars: { at: { $indexOfArray: [literal(idsOf(delayed)), '$_id'] } },
      in: { $cond: [{ $lt: ['$$at', 0] }, '$$REMOVE', { $max: ['$createdMs', { $min: [given, NOW_MS] }] }] },
    },
  };
}

/** The first tasks of a line. In the index, those without a delay come first, so a long line needs a second read for the others. */
async function entriesOf(access: Access, line: string, limit: number): Promise<Entry[]> {
  const read = (range: Document): Promise<Entry[]> =>
    access.read<Entry>(undefined, 'line', [
      { $match: { asideKey: line, ...range, owner: { $exists: false } } },
      { $sort: { asidePriority: -1, asideDueMs: 1, createdMs: 1 } },
      { $limit: limit },
      {
        $project: {
          id: '$_id',
          held: 1,
          hasLeft: { $not: [IS_IN_LINE] },
          isWoken: { $eq: [END, stateEnd('woken')] },
          priority: { $toDouble: '$asidePriority' },
          dueMs: { $toDouble: { $max: ['$asideDueMs', '$createdMs'] } },
          createdMs: { $toDouble: '$createdMs' },
        },
      },
    ]);
  const first = await read({});
  const delayed = first.length < limit ? [] : await read({ asideDueMs: { $gte: 0 } });
  return [...new Map([...first, ...delayed].map((entry) => [entry.id, entry])).values()]
    .sort((a, b) => b.priority - a.priority || a.dueMs - b.dueMs || a.createdMs - b.createdMs)
    .slice(0, limit);
}

async function wake(access: Access, line: string, count: number): Promise<Front> {
  const change = (ids: readonly string[], $expr: Document, fields: Document): Promise<readonly string[]> =>
    access.skippingLocked(ids, async (session, some) => {
      await access.updateAll(session, { ...several(some), $expr }, fields);
      return some;
    });
  const gone = {
    asideKey: '$$REMOVE',
    asideFence: '$$REMOVE',
    asidePriority: '$$REMOVE',
    asideDueMs: '$$REMOVE',
  };
  const entries = await firstInLine(
    count,
    (limit) => entriesOf(access, line, limit),
    async (ids) => (await change(ids, { $not: [IS_IN_LINE] }, gone)).length,
  );
  // A woken task that a caller's transaction may hold must not keep the others waiting.
  const rest = entries.filter(({ held, isWoken }) => !(held === true && isWoken));
  const heads: string[] = [];
  let hasWoken = false;
  while (heads.length < count && rest.length > 0) {
    const next = rest.splice(0, count - heads.length);
    const ids = idsOf(next.filter(({ isWoken }) => !isWoken));
    // Fractions of a millisecond keep them in their order.
    const dueMs = {
      $add: [nowPlus(-1), { $divide: [{ $indexOfArray: [literal(ids), '$_id'] }, ids.length] }],
    };
    const woken = await change(ids, IS_IN_LINE, {
      state: stateWith('woken'),
      nextRunMs: { $min: ['$nextRunMs', dueMs] },
    });
    heads.push(...idsOf(next.filter(({ id, isWoken }) => isWoken || woken.includes(id))));
    hasWoken ||= woken.length > 0;
  }
  return { waiting: entries.length, first: entries[0]?.id, heads, hasWoken };
}

/** The state with another `waitsFor`. */
function stateWith(waitsFor: 'limit' | 'woken'): Document {
  const cut = { $cond: [{ $in: [END, [stateEnd('limit'), stateEnd('woken')]] }, END_LENGTH, 1] };
  return { $concat: [{ $substrCP: ['$state', 0, { $subtract: [LENGTH, cut] }] }, stateEnd(waitsFor)] };
}
