// The barrier's rows. All operations of one branch share a document, so a try and its cancel that overlap meet a write conflict.
import type { BarrierCall, BarrierOp } from '@quorate/tcc-saga';
import { barrierRows, type FirstCall, type SagaStores } from '@quorate/tcc-saga/internal';
import type { CollectionSet } from '../collections.js';
import { literal, NOW_MS, nowPlus } from '../expressions.js';
import type { DriverOptions, Handle } from '../handle.js';
import type { Transaction } from '../open-transaction.js';

/** The collection of the barrier. */
export const BARRIER_COLLECTIONS: CollectionSet = {
  name: 'quorate_barrier',
  version: 1,
  collections: [
    { name: 'quorate_barrier', shardKey: { _id: 'hashed' }, indexes: [{ name: 'age', key: { atMs: 1 } }] },
  ],
};

const OPERATIONS: readonly BarrierOp[] = ['try', 'confirm', 'cancel', 'run', 'compensate'];

/** `atMs` is the time of the last call. */
type Branch = { _id: string; atMs: number } & Partial<Record<BarrierOp, FirstCall>>;

/** The barrier of a database. */
export function barrierOf(handle: Handle): SagaStores<Transaction>['barrier'] {
  const branches = handle.collection<Branch>('quorate_barrier');
  const run = <T>(
    session: Transaction | undefined,
    work: (options: DriverOptions) => Promise<T>,
  ): Promise<T> => handle.runIn(BARRIER_COLLECTIONS, 'a statement of the barrier', work, { session });
  return {
    async enter(session, call, stamp) {
      const rows = barrierRows(call.op);
      const fields = literal({ reason: call.op, result: null, ...(stamp !== null && { stamp }) });
      const fresh = { $mergeObjects: [fields, { writtenMs: NOW_MS }] };
      const rowOf = (op: BarrierOp): object => {
        // A row of an earlier release has no time. It was written no later than the last call of its branch.
        const kept = { $mergeObjects: [{ writtenMs: '$atMs' }, `$${op}`] };
        return { $cond: [{ $gt: [`$${op}`, null] }, kept, rows.includes(op) ? fresh : '$$REMOVE'] };
      };
      const all = Object.fromEntries(OPERATIONS.map((op) => [op, rowOf(op)]));
      const projection = Object.fromEntries(rows.map((op) => [`${op}.reason`, 1]));
      const before = await run(session, (o) =>
        branches.findOneAndUpdate(branchOf(call), [{ $set: { ...all, atMs: NOW_MS } }], {
          ...o,
          upsert: true,
          projection,
        }),
      );
      return rows.filter((op) => before?.[op] === undefined).length;
    },
    readFirst: async (session, call) =>
      (await run(session, (o) => branches.findOne(branchOf(call), o)))?.[call.op],
    keep: (session, call, result) =>
      run(session, (o) => branches.updateOne(branchOf(call), { $set: { [`${call.op}.result`]: result } }, o)),
    // `enter` has restarted the age of the document.
    restamp: (session, call, stamp) =>
      run(session, (o) => branches.updateOne(branchOf(call), { $set: { [`${call.op}.stamp`]: stamp } }, o)),
    async leave(session, call) {
      // Outside of its transaction, this would remove the row of another call.
      if (session.inTransaction())
        await run(session, (o) => branches.updateOne(branchOf(call), { $unset: { [call.op]: true } }, o));
    },
    async prune(olderThanMs, limit) {
      const isOld = { $expr: { $lt: ['$atMs', nowPlus(-olderThanMs)] } };
      const pipeline = [
        { $sort: { atMs: 1 } },
        { $limit: limit },
        { $match: isOld },
        { $project: { _id: 1 } },
      ];
      const old = await run(undefined, (o) => branches.aggregate<{ _id: string }>(pipeline, o).toArray());
      if (old.length === 0) return 0;
      const stillOld = { _id: { $in: old.map(({ _id }) => _id) }, ...isOld };
      return (await run(undefined, (o) => branches.deleteMany(stillOld, { ...o, hint: '_id_' })))
        .deletedCount;
    },
  };
}

function branchOf({ gid, branch, seq }: Required<BarrierCall>): { _id: string } {
  return { _id: JSON.stringify([gid, branch, seq]) };
}
