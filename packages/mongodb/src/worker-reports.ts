// The documents in which running workers say which queues they take.
import { REPORT_MS, type WorkerReports } from '@quorate/runtime/internal';
import type { Document } from 'mongodb';
import type { CollectionSet } from './collections.js';
import { contains, literal, NOW_MS, nowPlus } from './expressions.js';
import type { DriverOptions, Handle, StatementLimits } from './handle.js';

/** No identifier has a control character, so these ids are apart from all others of a collection. */
export const REPORT_PREFIX = '\u0001worker ';
const ALL = { _id: { $gt: REPORT_PREFIX, $lt: '\u0001worker!' } };

/** The filter for the reports that contain `text` and have not expired. */
export function reportsWith(text: string): Document {
  return { ...ALL, $expr: { $and: [{ $gt: ['$expiresAt', NOW_MS] }, contains('$report', text)] } };
}

/** The reports in a collection of `set`. */
export function workerReports(
  handle: Handle,
  set: CollectionSet,
  name: string,
  limits: StatementLimits,
): WorkerReports {
  const reports = handle.collection<{ _id: string; report: string; expiresAt: number }>(name);
  const run = <T>(work: (options: DriverOptions) => Promise<T>): Promise<T> =>
    handle.runIn(set, 'a statement on the reports of workers', work, limits);
  let isFirst = true;
  return {
    async write(owner, report) {
      const update = [{ $set: { report: literal(report), expiresAt: nowPlus(REPORT_MS) } }];
      await run((o) => reports.updateOne({ _id: REPORT_PREFIX + owner }, update, { ...o, upsert: true }));
      if (!isFirst) return;
      isFirst = false;
      // Processes that were killed have left their documents.
      await run((o) => reports.deleteMany({ ...ALL, $expr: { $lt: ['$expiresAt', NOW_MS] } }, o));
    },
    async remove(owner) {
      await run((o) => reports.deleteOne({ _id: REPORT_PREFIX + owner }, o));
    },
    async read() {
      const pipeline = [
        { $match: ALL },
        { $project: { report: 1, leftMs: { $toDouble: { $subtract: ['$expiresAt', NOW_MS] } } } },
        { $match: { leftMs: { $gt: 0 } } },
      ];
      const found = await run((o) =>
        reports.aggregate<{ _id: string; report: string; leftMs: number }>(pipeline, o).toArray(),
      );
      return found.map(({ _id, report, leftMs }) => ({
        owner: _id.slice(REPORT_PREFIX.length),
        report,
        leftMs,
      }));
    },
  };
}
