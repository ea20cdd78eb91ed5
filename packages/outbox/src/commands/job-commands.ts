/** The commands of `quorate job` and `quorate-events job`. */
import { jobAdmin } from '@quorate/outbox';
import { type CliCommand, type CliOption, DATABASE_OPTIONS } from '@quorate/runtime/internal/cli';
import { withOutbox } from './command-database.js';
import { columns } from '../core/columns.js';

const name: CliOption = {
  value: 'NAME',
  kind: 'filter',
  required: true,
  help: 'the name of the job, as list shows it',
};

const timeOf = (time: number | null | undefined): string | undefined =>
  typeof time === 'number' ? new Date(time).toISOString() : undefined;

function action(method: 'runNow' | 'pause' | 'resume' | 'remove', done: string, summary: string): CliCommand {
  return {
    summary,
    options: { ...DATABASE_OPTIONS, name },
    run: (values) =>
      withOutbox(values, async (db) => {
        const job = values['name'] ?? '';
        await jobAdmin(db)[method](job);
        return { [job]: done };
      }),
  };
}

/** The commands by their names. */
export const jobCommands: Readonly<Record<string, CliCommand>> = {
  list: {
    summary: 'Lists the jobs with their next tick, their last outcome, and what is wrong with them.',
    options: { ...DATABASE_OPTIONS },
    run: (values) =>
      withOutbox(values, async (db) => {
        const jobs = await jobAdmin(db).list();
        if (values['json'] !== undefined) return { jobs };
        const rows = jobs.map((job) => ({
          ...job,
          next: timeOf(job.nextTickAt),
          last: job.lastRun?.outcome,
        }));
        return columns(rows, ['name', 'schedule', 'state', 'next', 'last', 'problem']);
      }),
  },
  runs: {
    summary: 'Lists the last runs and skipped ticks of a job, the newest first.',
    options: {
      ...DATABASE_OPTIONS,
      name,
      limit: { value: 'NUMBER', kind: 'number', help: 'how many at most, 20 by default' },
    },
    run: (values) =>
      withOutbox(values, async (db) => {
        const runs = await jobAdmin(db).runs(values['name'] ?? '', { limit: Number(values['limit'] ?? 20) });
        if (values['json'] !== undefined) return { runs };
        const rows = runs.map((run) => ({ ...run, tick: timeOf(run.tickAt), ms: run.durationMs }));
        return columns(rows, ['tick', 'outcome', 'ticks', 'attempts', 'ms', 'reason']);
      }),
  },
  run: action(
    'runNow',
    'requested',
    'Asks for a run now. A process that has the job starts it within seconds.',
  ),
  pause: action('pause', 'paused', 'Starts no further tick or retry of a job, in any process.'),
  resume: action(
    'resume',
    'resumed',
    'Resumes with the next tick. The ticks of the pause are recorded as skipped.',
  ),
  remove: action('remove', 'removed', 'Forgets a job that no process has any more, and its runs.'),
};
