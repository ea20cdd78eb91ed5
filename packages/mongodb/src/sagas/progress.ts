// The progress of the steps in flight. It has a document of its own, because a write to the saga would conflict with its renewals.
import type { ProgressStore } from '@quorate/tcc-saga/internal';
import { literals } from '../expressions.js';
import type { Access } from './access.js';
import { marked, progressId, withProgress } from './documents.js';

/** `Store.progress`. */
export function progressStore(access: Access): ProgressStore {
  return {
    async write({ id, fence, mark = '' }, progress) {
      const own = [{ $match: marked([{ id, mark }]) }, { $project: { _id: 1 } }];
      if ((await access.read(undefined, '_id_', own)).length === 0) return;
      const place = { _id: progressId(id), saga: id };
      const unlessNewer = {
        $cond: [{ $gt: ['$fence', fence] }, '$$ROOT', literals({ ...place, fence, progress })],
      };
      await access.run(undefined, (o) =>
        access.pages.updateOne(place, [{ $replaceWith: unlessNewer }], { ...o, upsert: true }),
      );
    },
    async read(ids) {
      const found = await access.read<{ _id: unknown; saga: string; fence: number; progress?: string }>(
        undefined,
        '_id_',
        [{ $match: withProgress(ids) }, { $project: { saga: 1, fence: 1, progress: 1 } }],
      );
      const fences = new Map(found.map(({ _id, fence }) => [_id, fence]));
      return new Map(
        found.flatMap(({ saga, fence, progress }) =>
          progress !== undefined && fences.get(saga) === fence ? [[saga, progress]] : [],
        ),
      );
    },
  };
}
