// The lines in which tasks wait for the limits of their keys.
import {
  ASIDE_MS,
  firstInLine,
  type Front,
  idsOf,
  inBatches,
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
  readonly line: string;
  readonly held?: true;
  readonly priority: number;
  readonly dueMs: number;
  readonly createdMs: number;
}

type Turns = Parameters<Lines['wake']>[0];

/** The documents for each line in the read that several lines share. */
const SHORT_LINE = 16;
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
      return found.map((task) => ({
        ...instanceOf(task),
        fence: task.fence,
        createdMs: task.createdMs,
        characters: task.input.length,
      }));
    },
    join: (tasks, owner) =>
      access.skippingLocked(tasks, (session, some) => join(access, session, some, owner)),
    wake: (turns) => wake(access, turns),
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
  if (same.length > 0)
    await access.updateAll(session, several(idsOf(same)), {
      asideKey: lineOf(same),
      asideFence: '$fence',
      asidePriority: { $ifNull: ['$priority', 0] },
      asideDueMs: dueTimeOf(same),
      state: stateWith('limit'),
      deadlineMs: STARTED_DEADLINE,
      nextRunMs: { $min: [STARTED_DEADLINE, nowPlus(ASIDE_MS)] },
      ...(owner !== undefined && { owner: '$$REMOVE', attempts: { $subtract: ['$attempts', 1] } }),
    });
  return idsOf(same);
}

/** The expression for the line of each of these tasks. The server searches the ids once for each task, which one long line can avoid. */
function lineOf(tasks: readonly ParkRequest[]): unknown {
  const names = tasks.map(({ line }) => line);
  if (new Set(names).size === 1) return literal(names[0]);
  return { $arrayElemAt: [literal(names), { $indexOfArray: [literal(idsOf(tasks)), '$_id'] }] };
}

/** The expression for the due time of each of these tasks. One without a delay gets none. */
function dueTimeOf(tasks: readonly ParkRequest[]): Document | string {
  const delayed = tasks.filter(({ dueMs }) => dueMs !== undefined);
  if (delayed.length === 0) return '$$REMOVE';
  const given = { $arrayElemAt: [delayed.map(({ dueMs }) => dueMs), '$$at'] };
  return {
    $let: {
      vars: { at: { $indexOfArray: [literal(idsOf(delayed)), '$_id'] } },
      in: { $cond: [{ $lt: ['$$at', 0] }, '$$REMOVE', { $max: ['$createdMs', { $min: [given, NOW_MS] }] }] },
    },
  };
}

/** Reads in the order of the index, where the tasks without a delay come first. */
function readEntries(access: Access, range: Document, limit: number): Promise<Entry[]> {
  return access.read<Entry>(undefined, 'line', [
    { $match: { ...range, owner: { $exists: false } } },
    { $sort: { asideKey: 1, asidePriority: -1, asideDueMs: 1, createdMs: 1 } },
    { $limit: limit },
    {
      $project: {
        id: '$_id',
        line: '$asideKey',
        held: 1,
        hasLeft: { $not: [IS_IN_LINE] },
        isWoken: { $eq: [END, stateEnd('woken')] },
        priority: { $toDouble: '$asidePriority' },
        dueMs: { $toDouble: { $max: ['$asideDueMs', '$createdMs'] } },
        createdMs: { $toDouble: '$createdMs' },
      },
    },
  ]);
}

function byPosition(a: Entry, b: Entry): number {
  return b.priority - a.priority || a.dueMs - b.dueMs || a.createdMs - b.createdMs;
}

/** The first tasks of a line. A long line needs a second read for those that had a delay. */
async function entriesOf(access: Access, asideKey: string, limit: number): Promise<Entry[]> {
  const first = await readEntries(access, { asideKey }, limit);
  const delayed =
    first.length < limit ? [] : await readEntries(access, { asideKey, asideDueMs: { $gte: 0 } }, limit);
  return [...new Map([...first, ...delayed].map((entry) => [entry.id, entry])).values()]
    .sort(byPosition)
    .slice(0, limit);
}

/** The first tasks that stand in each line. Short lines share one read, and one write that removes the tasks which have left them. */
async function firstInLines(access: Access, turns: Turns): Promise<Entry[][]> {
  const gone = {
    asideKey: '$$REMOVE',
    asideFence: '$$REMOVE',
    asidePriority: '$$REMOVE',
    asideDueMs: '$$REMOVE',
  };
  const forget = async (ids: readonly string[]): Promise<number> =>
    (await change(access, ids, { $not: [IS_IN_LINE] }, gone)).length;
  const most = turns.length > 1 ? SHORT_LINE * turns.length : 0;
  const shared =
    most === 0 ? [] : await readEntries(access, { asideKey: { $in: turns.map(({ line }) => line) } }, most);
  const firsts: Entry[][] = [];
  const left: Entry[] = [];
  for (const { line, count } of turns) {
    const own = shared.filter((entry) => entry.line === line);
    const isWhole = shared.length < most || (own.length > 0 && shared.at(-1)?.line !== line);
    if (isWhole) {
      firsts.push(own.filter(({ hasLeft }) => !hasLeft).sort(byPosition));
      left.push(...own.filter(({ hasLeft }) => hasLeft));
    } else firsts.push(await firstInLine(count, (limit) => entriesOf(access, line, limit), forget));
  }
  await forget(idsOf(left));
  return firsts;
}

/** All lines share a write. Where a task is locked, a further round takes the next one. */
async function wake(access: Access, turns: Turns): Promise<Front[]> {
  const fronts = (await firstInLines(access, turns)).map((entries, at) => ({
    entries,
    count: turns[at]?.count ?? 0,
    // A woken task that a caller's transaction may hold must not keep the others waiting.
    rest: entries.filter(({ held, isWoken }) => !(held === true && isWoken)),
    heads: [] as Entry[],
  }));
  while (fronts.some(({ heads, count, rest }) => heads.length < count && rest.length > 0)) {
    const round = fronts.map(({ heads, count, rest }) => ({
      heads,
      next: rest.splice(0, count - heads.length),
    }));
    const ids = idsOf(round.flatMap(({ next }) => next.filter(({ isWoken }) => !isWoken)));
    const woken = new Set<string>();
    for (const some of inBatches(ids)) {
      // Fractions of a millisecond keep them in their order.
      const dueMs = {
        $add: [nowPlus(-1), { $divide: [{ $indexOfArray: [literal(some), '$_id'] }, some.length] }],
      };
      const fields = { state: stateWith('woken'), nextRunMs: { $min: ['$nextRunMs', dueMs] } };
      for (const id of await change(access, some, IS_IN_LINE, fields)) woken.add(id);
    }
    for (const { heads, next } of round)
      heads.push(...next.filter(({ id, isWoken }) => isWoken || woken.has(id)));
  }
  return fronts.map(({ entries, heads }) => ({
    waiting: entries.length,
    first: entries[0]?.id,
    heads: idsOf(heads),
    hasWoken: heads.some(({ isWoken }) => !isWoken),
  }));
}

/** Changes those of these tasks that meet the condition, and returns the ids that were not locked. */
function change(
  access: Access,
  ids: readonly string[],
  $expr: Document,
  fields: Document,
): Promise<readonly string[]> {
  return access.skippingLocked(ids, async (session, some) => {
    await access.updateAll(session, { ...several(some), $expr }, fields);
    return some;
  });
}

/** The state with another `waitsFor`. */
function stateWith(waitsFor: 'limit' | 'woken'): Document {
  const cut = { $cond: [{ $in: [END, [stateEnd('limit'), stateEnd('woken')]] }, END_LENGTH, 1] };
  return { $concat: [{ $substrCP: ['$state', 0, { $subtract: [LENGTH, cut] }] }, stateEnd(waitsFor)] };
}
