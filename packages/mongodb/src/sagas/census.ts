// Counts the sagas of each definition. Every pipeline follows an index, and stops at the cap.
import { MAX_QUEUES, QUEUE_CAP } from '@quorate/runtime/internal';
import { type Census, inBothFormats, type InstanceGroup } from '@quorate/tcc-saga/internal';
import type { Document } from 'mongodb';
import { NOW_MS } from '../expressions.js';
import { workerReports } from '../worker-reports.js';
import type { Access } from './access.js';
import { GATES, SAGA_COLLECTIONS, type SagaDocument, SAGAS, several, SHOWN_STATUS } from './documents.js';

type Named = Pick<SagaDocument, 'definition' | 'version' | 'state'>;

const IS_HELD = { $gt: ['$owner', null] };

/** The census of one coordinator. */
export function census(access: Access): Census {
  const { handle, options } = access;
  const limits = { timeoutMs: options.timeoutMs, signal: access.signal };

  /** The first saga in an index that meets a condition. */
  async function first(hint: string, filter: Document, order: Document): Promise<Named | undefined> {
    const stages = [{ $sort: order }, { $limit: 1 }, { $project: { definition: 1, version: 1, state: 1 } }];
    return (await access.read<Named>(undefined, hint, [{ $match: filter }, ...stages]))[0];
  }

  async function versionAfter({ definition, version }: Named): Promise<Named | undefined> {
    const order = { definition: 1, version: 1 };
    return (
      (await first('due', { open: true, definition, version: { $gt: version } }, order)) ??
      first('due', { open: true, definition: { $gt: definition } }, order)
    );
  }

  async function groups(
    { definition, version }: Named,
    isDue: boolean,
    nowMs: number,
  ): Promise<InstanceGroup[]> {
    const found = await access.read<InstanceGroup & { _id: object }>(undefined, 'due', [
      { $match: { open: true, definition, version, nextRunMs: isDue ? { $lte: nowMs } : { $gt: nowMs } } },
      { $limit: QUEUE_CAP },
      { $match: { status: { $ne: 'stuck' } } },
      {
        $group: {
          _id: {
            isStuck: { $eq: [SHOWN_STATUS, 'stuck'] },
            isHeld: IS_HELD,
            isQueued: { $eq: ['$queued', 1] },
            hasFailed: { $gt: ['$attempts', { $cond: [IS_HELD, 1, 0] }] },
          },
          count: { $sum: 1 },
          dueMs: { $min: { $toDouble: '$nextRunMs' } },
          createdMs: { $min: { $toDouble: '$createdMs' } },
        },
      },
    ]);
    return found.map(({ _id, ...group }) => ({ ...group, ..._id, definition, version, isDue, nowMs }));
  }

  return {
    reports: workerReports(handle, SAGA_COLLECTIONS, GATES, limits),
    async hasWork() {
      const any = [{ $limit: 1 }, { $project: { _id: 1 } }];
      // The server skips from each definition to the next. This process's clock is good enough for a hint.
      const found = await access.read(undefined, 'due', [
        ...[{ $match: { open: true, nextRunMs: { $lte: handle.runtime.now() } } }, ...any],
        { $unionWith: { coll: SAGAS, pipeline: [{ $match: { status: 'stuck' } }, ...any] } },
      ]);
      return found.length > 0;
    },
    async open() {
      await access.catchUp();
      const all: InstanceGroup[] = [];
      let one = await first('due', { open: true }, { definition: 1, version: 1 });
      const nowMs = one && (await handle.serverTime(limits));
      for (let count = 0; one !== undefined && count < MAX_QUEUES; one = await versionAfter(one), count++)
        for (const isDue of [true, false]) all.push(...(await groups(one, isDue, nowMs ?? 0)));
      return all;
    },
    async troubled(status) {
      const counts = new Map<string, number>();
      for (let after = ''; counts.size < MAX_QUEUES;) {
        const one = await first('trouble', { status, definition: { $gt: after } }, { definition: 1 });
        if (one === undefined) break;
        const [counted] = await access.read<{ n: number }>(undefined, 'trouble', [
          { $match: { status, definition: one.definition } },
          { $limit: QUEUE_CAP },
          ...(status === 'stuck' ? [] : [{ $match: { reason: { $ne: 'cancelled' } } }]),
          { $count: 'n' },
        ]);
        counts.set((after = one.definition), counted?.n ?? 0);
      }
      return counts;
    },
    async isTask(definition) {
      const one =
        (await first('due', { open: true, definition }, { version: 1 })) ??
        (await first('trouble', { status: 'compensated', definition }, { definition: 1 }));
      return one !== undefined && 'task' in JSON.parse(one.state);
    },
    async dequeue(definition, version) {
      const versions = inBothFormats([{ name: definition, version }]).map((one) => one.version);
      const isIdle = {
        ...{ open: true, definition, version: { $in: versions }, queued: { $gte: 0 } },
        $expr: { $or: [{ $not: [IS_HELD] }, { $lte: ['$nextRunMs', NOW_MS] }] },
      };
      const found = await access.read<{ _id: string }>(undefined, 'queue', [
        ...[{ $match: isIdle }, { $limit: 1_000 }, { $project: { _id: 1 } }],
      ]);
      const ids = found.map(({ _id }) => _id);
      const fields = {
        nextRunMs: { $cond: [{ $eq: ['$queued', 1] }, '$createdMs', '$nextRunMs'] },
        queued: '$$REMOVE',
        fence: { $add: ['$fence', 1] },
      };
      await access.skippingLocked(ids, async (session, some) => {
        await access.updateAll(session, { ...several(some), ...isIdle }, fields);
        return [];
      });
    },
  };
}
