/** Jobs: one document for each, with its state and its last records, so that a change of both needs no transaction. */
import type { JobRun } from '@quorate/outbox';
import { type JobRow, type JobStore, KEPT_RUNS, parseJob } from '@quorate/outbox/internal';
import { randomId } from '@quorate/runtime';
import { isDuplicateKey } from '../errors.js';
import { JOBS, NOW } from './layout.js';
import type { Statements } from './statements.js';
import { type Versioned, VersionedDocument } from './versioned.js';

interface JobDocument extends Versioned {
  /** Each record as JSON, by its number modulo the number that is kept. */
  runs?: Record<string, string>;
}

const WHAT = 'reading jobs';

/** The store of a scheduler, or of the admin functions. */
export function jobStore(statements: Statements): JobStore {
  const { handle, timeoutMs, signal } = statements;
  const jobs = handle.collection<JobDocument>(JOBS);
  return {
    async survey() {
      const options = { projection: { state: 1, now: NOW } };
      const found = await statements.run(WHAT, (o) =>
        jobs.find<JobDocument & { now: number }>({}, { ...o, ...options }).toArray(),
      );
      const now = found[0]?.now ?? (await handle.serverTime({ timeoutMs, signal }));
      return { now, states: new Map(found.map(({ _id, state }) => [_id, parseJob(state)])) };
    },
    async add(states) {
      const writes = [...states].map(([_id, state]) => ({
        updateOne: {
          filter: { _id },
          update: { $setOnInsert: { state: JSON.stringify(state), version: randomId(handle.runtime) } },
          upsert: true,
        },
      }));
      await statements
        .run('adding jobs', (o) => jobs.bulkWrite(writes, { ...o, ordered: false }))
        .catch((error: unknown) => {
          if (!isDuplicateKey(error)) throw error;
        });
    },
    change: (name, change) =>
      new VersionedDocument(statements, JOBS, name).change(async ({ state: text, now }) => {
        const state = text === undefined ? undefined : parseJob(text);
        if (state === undefined) return { result: undefined };
        const row: JobRow = { state, records: [], now, server: await statements.history() };
        const result = change(row);
        const records = row.records.map(
          (run) => [`runs.${run.number % KEPT_RUNS}`, JSON.stringify(run)] as const,
        );
        return { result, set: { ...Object.fromEntries(records), state: JSON.stringify(state) } };
      }),
    async runs(name, limit) {
      const found = await statements.run(WHAT, (o) => jobs.findOne({ _id: name }, o));
      const runs = Object.values(found?.runs ?? {}).map((run) => JSON.parse(run) as JobRun);
      return runs.sort((a, b) => b.number - a.number).slice(0, limit);
    },
    async remove(name) {
      return (
        (await statements.run('removing a job', (o) => jobs.deleteOne({ _id: name }, o))).deletedCount > 0
      );
    },
  };
}
