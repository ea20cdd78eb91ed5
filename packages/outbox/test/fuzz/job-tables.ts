// The tables of jobs in virtual time: on SQLite, or in two maps, on which a history takes a fraction of the time.
import type { JobRun, SchedulerOptions } from '@quorate/outbox';
import { type JobStore, parseJob } from '@quorate/outbox/internal';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import { type Line, virtualDatabase } from './virtual-database.js';

export interface JobTables extends Disposable {
  readonly runtime: VirtualRuntime;
  client(line: Line): SchedulerOptions['db'];
  /** Returns a function that fails over to a server that has the tables as they are now. */
  standby(): () => void;
}

export async function tablesInSqlite(startMs: number, seed: number): Promise<JobTables> {
  const world = await virtualDatabase(startMs, seed);
  return { ...world, standby: () => world.standby(['outbox_job', 'outbox_job_run']) };
}

export function tablesInMaps(startMs: number, seed: number): JobTables {
  const runtime = createVirtualRuntime({ startMs, seed });
  let tables = { jobs: new Map<string, string>(), runs: new Map<string, JobRun[]>() };
  let server = 0;
  const storeOf = (line: Line): JobStore => {
    const send = <T>(work: () => T): Promise<T> =>
      line.isCut ? Promise.reject(new Error('the line is cut')) : Promise.resolve().then(work);
    return {
      survey: () =>
        send(() => ({
          now: runtime.now(),
          states: new Map([...tables.jobs].map(([name, text]) => [name, parseJob(text)])),
        })),
      add: (states) =>
        send(() => {
          for (const [name, state] of states)
            tables.jobs.set(name, tables.jobs.get(name) ?? JSON.stringify(state));
        }),
      change: (name, change) =>
        send(() => {
          const [state, records, runs] = [
            parseJob(tables.jobs.get(name) ?? ''),
            [] as JobRun[],
            tables.runs.get(name) ?? [],
          ];
          if (state === undefined) return undefined;
          const result = change({ state, records, now: runtime.now(), server: String(server) });
          for (const record of records) runs[record.number - 1] = record;
          tables.jobs.set(name, JSON.stringify(state));
          tables.runs.set(name, runs);
          if (!line.losesAnswer) return result;
          line.losesAnswer = false;
          throw new Error('the answer to the commit is lost');
        }),
      runs: (name, limit) => send(() => (tables.runs.get(name) ?? []).slice(-limit).reverse()),
      remove: (name) => send(() => (tables.runs.delete(name), tables.jobs.delete(name))),
    };
  };
  return {
    runtime,
    client: (line) => ({ quorateEvents: { keepsValues: false, jobs: () => storeOf(line) } }) as never,
    standby() {
      const copy = structuredClone(tables);
      return () => {
        tables = copy;
        server++;
      };
    },
    [Symbol.dispose]: () => undefined,
  };
}
