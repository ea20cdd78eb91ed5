// The commands `npm run test:night` and `npm run test:release`. docs/internals/testing.md describes them.
import { mkdirSync, readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { integerOption, numberOption, systemRuntime } from '@quorate/runtime';
import { LANES_AFTER, nightlyJobs, RELEASE_JOBS } from './jobs.js';
import { type Job, type JobResult, runNight } from './runner.js';
import { tableOf } from './table.js';

const USAGE =
  'usage: npm run test:night|test:release -- [--minutes N] [--seed N] [--list] [job or its first part …]';
const LOGS = 'night-logs';
const SHOWN_LINES = 40;
/** Supervisors give their servers three seconds, and then remove the servers' folders. */
const GRACE_MS = 20_000;

const { jobs, minutes, firstSeed, list } = readFlags();
if (list) {
  for (const job of jobs)
    console.log(`${job.name}: ${'command' in job ? job.command : job.round(firstSeed, 1)}`);
  process.exit();
}

// With CI set, a server that is missing fails its tests.
process.env['CI'] ??= 'true';
process.env['NO_COLOR'] = '1';
const interrupt = new AbortController();
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interrupt.abort());
mkdirSync(LOGS, { recursive: true });
console.log(
  `${jobs.length} jobs in ${minutes} minutes, from seed ${firstSeed}. Their output goes to ${LOGS}/.`,
);

const results = await runNight(jobs, {
  budgetMs: minutes * 60_000,
  graceMs: GRACE_MS,
  firstSeed,
  after: LANES_AFTER,
  logs: LOGS,
  signal: interrupt.signal,
  onResult: report,
});
console.log(`\n${tableOf(results, firstSeed)}`);
process.exitCode = results.every(({ end }) => end === 'passed') ? 0 : 1;

function report({ job, end, ms, log }: JobResult): void {
  console.log(`${job.name}: ${end} after ${Math.round(ms / 1_000)} s`);
  if (end === 'passed' || end === 'not run') return;
  const lines = readFileSync(log, 'utf8').trim().split('\n');
  console.log(
    lines
      .slice(-SHOWN_LINES)
      .map((line) => `    ${line}`)
      .join('\n'),
  );
}

function readFlags(): { jobs: Job[]; minutes: number; firstSeed: number; list: boolean } {
  try {
    const { values, positionals: names } = parseArgs({
      allowPositionals: true,
      options: {
        minutes: { type: 'string' },
        release: { type: 'boolean', default: false },
        seed: { type: 'string', default: String(1e6 + Math.floor(systemRuntime.random() * 1e9)) },
        list: { type: 'boolean', default: false },
      },
    });
    // The night fills its budget with seeds. For a release, the budget only ends a job that hangs.
    const minutes = numberOption('--minutes', Number(values.minutes ?? (values.release ? 480 : 240)), {
      min: 0.2,
      max: 1_440,
    });
    const all = values.release ? RELEASE_JOBS : nightlyJobs(minutes);
    const isNamed = (job: Job, name: string): boolean => `${job.name}/`.startsWith(`${name}/`);
    const unknown = names.find((name) => !all.some((job) => isNamed(job, name)));
    if (unknown !== undefined)
      throw new Error(`${unknown} is none of ${all.map(({ name }) => name).join(', ')}`);
    return {
      jobs: all.filter((job) => names.length === 0 || names.some((name) => isNamed(job, name))),
      minutes,
      firstSeed: integerOption('--seed', Number(values.seed), { min: 0, max: 1e11 }),
      list: values.list,
    };
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`);
    process.exit(2);
  }
}
