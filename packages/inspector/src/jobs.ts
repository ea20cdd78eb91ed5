import { listPanel, type Panel, type PanelRow, type TimelineSpan, type Tone } from '@quorate/inspector';
import type { JobAdmin, JobRun, JobStatus } from '@quorate/outbox';

export { schedulePanel } from './panels/schedule-panel.js';

const TONES: Readonly<Record<JobStatus['state'] | JobRun['outcome'], Tone>> = {
  idle: 'neutral',
  waiting: 'warning',
  running: 'busy',
  paused: 'warning',
  succeeded: 'good',
  failed: 'bad',
  skipped: 'neutral',
};

/**
 * A panel of scheduled jobs with their next ticks and last runs. It takes a scheduler, or `jobAdmin(db)`. Its actions take the
 * rights `jobs.run` and `jobs.pause`.
 */
export function jobPanel(jobs: JobAdmin): Panel {
  return listPanel({
    name: 'Jobs',
    columns: ['job', 'schedule', 'state', 'next tick', 'last run', 'outcome', 'problem'],
    badge: 'state',
    empty: 'No job is registered. A process registers its jobs when it starts.',
    async list() {
      const all = await jobs.list();
      return { rows: all.map(rowOf), summary: figuresOf(all) };
    },
    async report() {
      const all = await jobs.list();
      const problems = all.flatMap(({ name, problem }) =>
        problem === null
          ? []
          : { text: `The job ${name} ${problem}`, count: 1, tone: 'bad' as const, id: name },
      );
      return { figures: figuresOf(all), problems };
    },
    async item(name) {
      const job = (await jobs.list()).find((one) => one.name === name);
      if (job === undefined) return undefined;
      const runs = await jobs.runs(name);
      return {
        status: job.state,
        tone: toneOf(job),
        cause: job.problem === null ? undefined : `The job ${job.problem}`,
        facts: {
          schedule: job.schedule,
          'next tick': timeOf(job.nextTickAt),
          'running since': timeOf(job.runningSince),
        },
        attempts: job.thrown === undefined ? [] : [{ label: 'last failure', ...job.thrown }],
        timeline: runs.map(spanOf),
        actions: actionsOf(job).map((action) => ({ name: action })),
      };
    },
    actions: {
      run: { right: 'jobs.run', title: 'Run now', inRow: true, run: (name) => jobs.runNow(name) },
      pause: { right: 'jobs.pause', title: 'Pause', inRow: true, run: (name) => jobs.pause(name) },
      resume: { right: 'jobs.pause', title: 'Resume', inRow: true, run: (name) => jobs.resume(name) },
    },
  });
}

function rowOf(job: JobStatus): PanelRow {
  const { name, schedule, state, nextTickAt, lastRun, problem } = job;
  return {
    id: name,
    cells: {
      job: name,
      schedule,
      state,
      'next tick': timeOf(nextTickAt),
      'last run': lastRun === null ? undefined : new Date(lastRun.endedAt),
      outcome: lastRun?.outcome,
      problem: problem ?? undefined,
    },
    alert: problem !== null,
    tone: toneOf(job),
    actions: actionsOf(job),
  };
}

/** All bars begin at zero, so that they compare the durations. */
function spanOf({ outcome, tickAt, ticks, manual, attempts, durationMs, reason }: JobRun): TimelineSpan {
  const skipped = `${ticks === 1 ? '' : `${String(ticks)} ticks `}skipped: ${reason ?? ''}`;
  const ran = attempts > 1 ? `${outcome} after ${String(attempts)} attempts` : outcome;
  return {
    label: `${new Date(tickAt).toISOString()}${manual ? ', by hand' : ''}`,
    startMs: 0,
    endMs: durationMs ?? 0,
    untimed: durationMs === null,
    error: outcome === 'failed' ? (reason ?? undefined) : undefined,
    note: outcome === 'skipped' ? skipped : ran,
    tone: TONES[outcome],
  };
}

function figuresOf(all: readonly JobStatus[]): Record<string, number> {
  const count = (state: JobStatus['state']): number => all.filter((job) => job.state === state).length;
  return { jobs: all.length, running: count('running'), paused: count('paused') };
}

function toneOf({ state, problem }: JobStatus): Tone {
  return problem === null ? TONES[state] : 'bad';
}

function actionsOf({ state }: JobStatus): string[] {
  return ['run', state === 'paused' ? 'resume' : 'pause'];
}

function timeOf(time: number | null): string | undefined {
  return time === null ? undefined : new Date(time).toISOString();
}
