/**
 * Runs jobs within a budget of time. Lanes run side by side, unless `after` makes one wait, and the jobs of a lane one after another.
 *
 * - A job fails when it reaches its limit: half of the time that is left, or all of it for the last job of a lane. So a job that hangs
 *   leaves time for the others.
 * - A job with seeds runs them in growing rounds, until it has used its share of the time that is left. Such jobs come last in a lane.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemRuntime } from '@quorate/runtime';
import { type CommandOptions, type CommandResult, runCommand } from './command.js';

/** Seeds are planned for this part of the budget. The rest is for rounds that take longer than planned. */
const PLANNED_PART = 0.9;
/** A round is at most this many times as large as the one before, whose seeds may have been quick by chance. */
const GROWTH = 10;

export interface FixedJob {
  readonly name: string;
  readonly lane: string;
  readonly command: string;
}

export interface SeededJob {
  readonly name: string;
  readonly lane: string;
  /** The command of a round. */
  readonly round: (firstSeed: number, count: number) => string;
  /** Reads from the output of a round how much of its `count` has run. */
  readonly ran: (output: string, count: number) => number;
  /** The job's share of the time, beside that of the others. @defaultValue 1 */
  readonly weight?: number;
  readonly largestRound?: number;
  /** Set if the job counts in multiples of its tests' usual seeds: the range of seeds that one multiple may use. */
  readonly seedsPerMultiple?: number;
}

export type Job = FixedJob | SeededJob;

export interface NightOptions extends Pick<CommandOptions, 'graceMs' | 'signal'> {
  readonly budgetMs: number;
  readonly firstSeed: number;
  /** For a lane, the lanes that must have ended before it begins. Their jobs come earlier in the list. */
  readonly after?: Readonly<Record<string, readonly string[]>>;
  /** The folder for the output of each job. */
  readonly logs: string;
  readonly onResult: (result: JobResult) => void;
}

export interface JobResult {
  readonly job: Job;
  readonly end: CommandResult['end'] | 'ran no seed' | 'not run';
  readonly ms: number;
  readonly log: string;
  /** The last command. After a failure it replays the failure. */
  readonly command?: string;
  /** The sum of the counts of the rounds that passed. */
  readonly count?: number;
}

type Outcome = Pick<JobResult, 'end' | 'command' | 'count'>;

const now = (): number => systemRuntime.monotonic();

/** Resolves to a result for each job, in the order of the jobs. */
export async function runNight(jobs: readonly Job[], options: NightOptions): Promise<JobResult[]> {
  const beganMs = now();
  const lanes = new Map<string, Promise<JobResult[]>>();
  for (const name of new Set(jobs.map(({ lane }) => lane))) {
    const before = Promise.all(options.after?.[name]?.flatMap((other) => lanes.get(other) ?? []) ?? []);
    const own = jobs.filter(({ lane }) => lane === name);
    lanes.set(
      name,
      before.then(() => runLane(own, beganMs, options)),
    );
  }
  const results = await Promise.all(lanes.values());
  return results.flat().sort((a, b) => jobs.indexOf(a.job) - jobs.indexOf(b.job));
}

async function runLane(jobs: readonly Job[], beganMs: number, options: NightOptions): Promise<JobResult[]> {
  const { budgetMs, graceMs, signal, firstSeed } = options;
  const [endMs, plannedEndMs] = [beganMs + budgetMs, beganMs + budgetMs * PLANNED_PART];
  const queue = [...jobs.filter((job) => 'command' in job), ...jobs.filter((job) => 'round' in job)];
  const results: JobResult[] = [];
  for (const [at, job] of queue.entries()) {
    const startMs = now();
    const log = join(options.logs, `${job.name.replaceAll('/', '-')}.log`);
    writeFileSync(log, '');
    const limitMs = at === queue.length - 1 ? endMs : (startMs + endMs) / 2;
    const settings = { log, limitMs, graceMs, signal };

    let outcome: Outcome;
    if (signal.aborted || startMs >= endMs) {
      outcome = { end: 'not run' };
    } else if ('command' in job) {
      outcome = { end: (await runCommand(job.command, settings)).end, command: job.command };
    } else {
      const share = weightOf(job) / queue.slice(at).reduce((sum, one) => sum + weightOf(one), 0);
      outcome = await runRounds(job, firstSeed, startMs + (plannedEndMs - startMs) * share, settings);
    }
    const result = { job, ...outcome, ms: now() - startMs, log };
    options.onResult(result);
    results.push(result);
  }
  return results;
}

function weightOf(job: Job): number {
  return 'round' in job ? (job.weight ?? 1) : 0;
}

/** Runs a round of one, and then rounds that should end by `untilMs`. Stops at the first failure. */
async function runRounds(
  job: SeededJob,
  firstSeed: number,
  untilMs: number,
  settings: CommandOptions,
): Promise<Outcome> {
  const { largestRound = Infinity, seedsPerMultiple = 1 } = job;
  let [seed, size, count, shortestMs] = [firstSeed, 1, 0, Infinity];
  while (size >= 1) {
    const [command, startMs] = [job.round(seed, size), now()];
    const { end, output } = await runCommand(command, settings);
    if (end !== 'passed') return { end, command, count };
    const ran = job.ran(output, size);
    if (!(ran > 0)) return { end: 'ran no seed', command, count };
    count += ran;
    seed += size * seedsPerMultiple;

    const tookMs = now() - startMs;
    shortestMs = Math.min(shortestMs, tookMs);
    // A round that takes twice as long as planned still ends before the limit.
    const nextMs = Math.min(untilMs - now(), (settings.limitMs - now()) / 2);
    if (nextMs < shortestMs) break;
    size = Math.min(Math.floor((size * nextMs) / tookMs), size * GROWTH, largestRound);
  }
  return { end: 'passed', count };
}
