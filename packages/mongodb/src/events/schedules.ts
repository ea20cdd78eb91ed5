/** Schedules: one document for each. Nothing is locked; of two transactions that write a document, the second one fails. */
import type { ReadSchedule, ScheduleRow, ScheduleStore } from '@quorate/outbox/internal';
import type { Filter, FindOptions } from 'mongodb';
import { isWriteConflict } from '../errors.js';
import type { DriverOptions } from '../handle.js';
import { OpenTransaction, type Transaction } from '../open-transaction.js';
import { BY, lineOf, NOW, OUTBOX_SET, SCHEDULES } from './layout.js';
import { LANES } from './queue-counts.js';
import type { Statements } from './statements.js';

interface ScheduleDocument extends Omit<ScheduleRow, 'id'> {
  _id: string;
  /** Makes each change a write, even if it sets what the transaction's snapshot has. Only writes conflict. */
  writes: number;
}

const POSITION = { _id: 0, id: '$_id', dueAt: 1 };
const WHOLE = { ...POSITION, retryAt: 1, saga: 1, state: 1, target: 1, now: NOW };
const BY_DUE_TIME = { hint: BY.due, sort: { dueAt: 1, _id: 1 } } as const;
const $inc = { writes: 1 };

/** The store of schedules. */
export function scheduleStore({ handle, messages, timeoutMs, signal }: Statements): ScheduleStore {
  const schedules = handle.collection<ScheduleDocument>(SCHEDULES);
  const run = <T>(tx: unknown, what: string, work: (options: DriverOptions) => Promise<T>): Promise<T> =>
    handle.runIn(OUTBOX_SET, what, work, { session: tx as Transaction | undefined, timeoutMs, signal });
  const find = (
    tx: unknown,
    filter: Filter<ScheduleDocument>,
    options: FindOptions = {},
  ): Promise<(ReadSchedule & { readonly dueAt: number })[]> =>
    run(tx, 'reading schedules', (o) =>
      schedules.find<never>(filter, { ...o, projection: WHOLE, ...options }).toArray(),
    );
  const lock: ScheduleStore['lock'] = async (tx, _id) => (await find(tx, { _id }))[0];
  const firstAfter = async (time: number): ReturnType<ScheduleStore['first']> =>
    (
      await find(
        undefined,
        { dueAt: { $gt: time } },
        { ...BY_DUE_TIME, limit: 1, projection: { dueAt: 1, now: NOW } },
      )
    )[0];
  return {
    join: (given) => OpenTransaction.of(handle.sessionOf(given, 'a call on a schedule')),
    async transaction(work, retries) {
      await handle.ready(OUTBOX_SET, signal);
      return handle.transaction(work, { signal, ...(!retries && { timeoutMs, retries: 0 }) });
    },
    isConflict: isWriteConflict,
    lock,
    lockOrAdd: async (tx, id) =>
      (await lock(tx, id)) ?? { state: '', now: await handle.serverTime({ timeoutMs, signal }) },
    async put(tx, { id, ...$set }) {
      await run(tx, 'setting a schedule', (o) =>
        schedules.updateOne({ _id: id }, { $set, $inc }, { ...o, upsert: true }),
      );
    },
    remove: async (tx, _id) =>
      (await run(tx, 'removing a schedule', (o) => schedules.deleteOne({ _id }, o))).deletedCount > 0,
    list: (tx, { from, to, after, limit }) =>
      find(tx, { _id: { $gte: from, $lte: to, $gt: after } }, { sort: { _id: 1 }, limit }),
    first: () => firstAfter(-1),
    async nextAfter(time) {
      const waiting = { dueAt: { $lte: time }, retryAt: { $gt: time } };
      const [retry] = await find(undefined, waiting, { hint: BY.due, sort: { retryAt: 1 }, limit: 1 });
      return Math.min(retry?.retryAt ?? Infinity, (await firstAfter(time))?.dueAt ?? Infinity);
    },
    async due({ until, after, sagas, limit }) {
      const ready = { retryAt: { $lte: until }, saga: { $in: [...sagas] } };
      const page = (range: Filter<ScheduleDocument>, most: number): ReturnType<ScheduleStore['due']> =>
        find(undefined, { ...range, ...ready }, { ...BY_DUE_TIME, limit: most, projection: POSITION });
      const same = after.id === '' ? [] : await page({ dueAt: after.dueAt, _id: { $gt: after.id } }, limit);
      if (same.length === limit) return same;
      return [...same, ...(await page({ dueAt: { $gt: after.dueAt, $lte: until } }, limit - same.length))];
    },
    troubled(time, overdueAt, limit) {
      const $or = [{ retryAt: { $gt: 0 } }, { dueAt: { $lte: overdueAt } }];
      return find(undefined, { dueAt: { $lte: time }, $or }, { ...BY_DUE_TIME, limit });
    },
    take: (tx, ids) => find(tx, { _id: { $in: [...ids] } }),
    async isQueued(tx, { id, topic, key }) {
      const filter = { ...LANES, line: lineOf(topic, key), id };
      const options = { hint: BY.key, projection: { _id: 1 } };
      return (
        (await run(tx, 'looking for a tick', (o) => messages.findOne(filter, { ...o, ...options }))) !== null
      );
    },
    async advance(tx, rows) {
      const writes = rows.map(({ id, ...$set }) => ({
        updateOne: { filter: { _id: id }, update: { $set, $inc } },
      }));
      if (writes.length > 0) await run(tx, 'advancing schedules', (o) => schedules.bulkWrite(writes, o));
    },
  };
}
