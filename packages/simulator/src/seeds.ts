import { readFileSync } from 'node:fs';
import { describeError, integerOption, optionNames, QuorateError } from '@quorate/runtime';
import { isError } from '@quorate/runtime/internal';
import type { CheckLimits } from './core/linearizability.js';
import { ViolationError } from './errors.js';
import type { FaultRecord } from './faults.js';
import { Simulation, type SimulationOptions } from './simulation.js';

/** A program for a simulation: it creates nodes, faults and clients, lets time pass, heals, and checks. */
export interface Scenario {
  /** Without spaces, and unique among the scenarios of a project. It is used to run the scenario again. */
  readonly name: string;
  readonly options?: Omit<SimulationOptions, 'seed' | 'onlyFaults'>;
  /** Limits for checking its histories. */
  readonly limits?: CheckLimits;
  /**
   * Rejects, or calls `simulation.fail`, if a promise is broken. When it resolves, the histories of the simulation are
   * checked.
   */
  run(simulation: Simulation): Promise<void>;
}

/** The result of one run. */
export interface RunReport {
  readonly seed: number;
  /** The hash of the trace: the same for every run of this seed. */
  readonly hash: string;
  readonly steps: number;
  readonly virtualMs: number;
  /** The faults of the run. */
  readonly faults: readonly FaultRecord[];
  /** Histories that could not be checked within the limits. */
  readonly undecided: readonly string[];
  /** The reason why it failed, if it did. */
  readonly failure: unknown;
}

/** Options of {@link runSeed}. */
export interface RunOptions {
  /** The numbers of the faults that may happen. By default all do. */
  readonly onlyFaults?: readonly number[];
  /** Called at the end of a failed run, with everything in its last state, for example to draw it. */
  readonly onFailure?: (simulation: Simulation, failure: unknown) => void;
}

/** Runs a scenario with one seed. Does not reject: a failure is in the report. */
export async function runSeed(
  scenario: Scenario,
  seed: number,
  options: RunOptions = {},
): Promise<RunReport> {
  // The result of `shrink` may stand for its `onlyFaults`.
  const unused = 'report' in Object(options) ? ['report', 'runs'] : undefined;
  optionNames('runSeed', options, { onlyFaults: true, onFailure: true }, unused);
  const { onlyFaults, onFailure } = options;
  const simulation = new Simulation({
    ...scenario.options,
    seed,
    ...(onlyFaults !== undefined && { onlyFaults }),
  });
  let failure: unknown;
  let undecided: string[] = [];
  try {
    await scenario.run(simulation);
    // Reveals a failure in the last event.
    await simulation.runFor(0);
    undecided = simulation.judge(scenario.limits);
  } catch (error) {
    failure = error ?? new Error('the scenario rejected with nothing');
    onFailure?.(simulation, failure);
  }
  const { hash, steps, nowMs, faults } = simulation;
  return { seed, hash, steps, virtualMs: nowMs, faults, undecided, failure };
}

/** The seeds to run. */
export interface SeedRange {
  readonly from: number;
  readonly count: number;
}

/**
 * The seeds of a test: `usual` many from 1 on, unless the environment asks for others. `SEED=42` runs that seed alone,
 * `SEEDS=1000` that many of each test, and `SEEDS=10x` ten times as many as usual, for example at night.
 */
export function testSeeds(
  usual: number,
  { SEED, SEEDS }: Readonly<Record<string, string | undefined>> = process.env,
): SeedRange {
  const from = integerOption('SEED', Number(SEED ?? 1), { min: Number.MIN_SAFE_INTEGER });
  if (SEEDS === undefined) return { from, count: SEED === undefined ? usual : 1 };
  const times = SEEDS.endsWith('x');
  const given = integerOption('SEEDS', Number(times ? SEEDS.slice(0, -1) : SEEDS), { min: 1 });
  return { from, count: times ? given * usual : given };
}

/**
 * Runs a scenario with `count` seeds, starting at `from`, one after another until one fails. Resolves to the reports;
 * only the last one can have a failure.
 */
export async function runSeeds(scenario: Scenario, seeds: SeedRange): Promise<RunReport[]> {
  const from = integerOption('from', seeds.from, { min: Number.MIN_SAFE_INTEGER });
  const count = integerOption('count', seeds.count, { min: 1 });
  const reports: RunReport[] = [];
  for (let seed = from; seed < from + count; seed++) {
    const report = await runSeed(scenario, seed);
    reports.push(report);
    if (report.failure !== undefined) break;
  }
  return reports;
}

/**
 * Same as {@link runSeeds}, for tests: if a seed fails, it shrinks the run and throws {@link ScenarioFailedError},
 * whose message has the violation, the necessary faults, and the command that replays them.
 */
export async function checkSeeds(scenario: Scenario, seeds: SeedRange): Promise<RunReport[]> {
  const reports = await runSeeds(scenario, seeds);
  const last = reports.at(-1);
  if (last?.failure === undefined) return reports;
  const smaller = await shrink(scenario, last);
  throw new ScenarioFailedError(scenario.name, smaller);
}

/** A failing run after shrinking. */
export interface Shrunk {
  /** The smallest run that still fails in the same way. */
  readonly report: RunReport;
  /** The numbers of its faults, or undefined if all are needed. */
  readonly onlyFaults: readonly number[] | undefined;
  /** The number of runs it took. */
  readonly runs: number;
}

/** Options of {@link shrink}. */
export interface ShrinkOptions {
  /** The most runs to use. @defaultValue 200 */
  readonly maxRuns?: number;
  /** Called before each run; the shrinking ends when it returns true. */
  readonly stop?: () => boolean;
}

/**
 * Searches for a run of the same seed that fails in the same way with fewer faults. It leaves out smaller and smaller
 * parts of them as long as the run still fails (delta debugging: A. Zeller and R. Hildebrandt, "Simplifying and
 * isolating failure-inducing input", 2002).
 */
export async function shrink(
  scenario: Scenario,
  failed: RunReport,
  options: ShrinkOptions = {},
): Promise<Shrunk> {
  optionNames('shrink', options, { maxRuns: true, stop: true });
  const { maxRuns = 200, stop } = options;
  integerOption('maxRuns', maxRuns);
  const kind = kindOf(failed.failure);
  let best = failed;
  let kept = failed.faults.filter(({ began }) => began).map(({ id }) => id);
  let onlyFaults: readonly number[] | undefined;
  let runs = 0;
  const exhausted = (): boolean => runs >= maxRuns || stop?.() === true;
  const fails = async (ids: readonly number[]): Promise<boolean> => {
    runs++;
    const report = await runSeed(scenario, failed.seed, { onlyFaults: ids });
    if (kindOf(report.failure) !== kind) return false;
    // Faults that had not begun when it failed are not needed either.
    best = report;
    kept = report.faults.filter(({ began }) => began).map(({ id }) => id);
    onlyFaults = kept;
    return true;
  };
  if (!exhausted() && (kept.length === 0 || (await fails([])))) return { report: best, onlyFaults, runs };
  for (let size = Math.ceil(kept.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < kept.length && !exhausted();) {
      if (!(await fails([...kept.slice(0, at), ...kept.slice(at + size)]))) at += size;
    }
  }
  return { report: best, onlyFaults, runs };
}

/** Failures of the same kind probably have the same cause. */
function kindOf(failure: unknown): string {
  if (failure === undefined) return '';
  if (failure instanceof ViolationError) return `violation of ${failure.invariant}`;
  return isError(failure) ? failure.name : typeof failure;
}

/** A scenario broke a promise. Code `SCENARIO_FAILED`; `cause` is the failure of the smallest run. */
export class ScenarioFailedError extends QuorateError {
  static override readonly brand: string = '@quorate/simulator#ScenarioFailedError';

  readonly scenario: string;
  readonly report: RunReport;
  /** The command that replays the run. */
  readonly replay: string;

  constructor(scenario: string, { report, onlyFaults }: Shrunk) {
    super('SCENARIO_FAILED', describeFailure(scenario, report, onlyFaults), { cause: report.failure });
    this.scenario = scenario;
    this.report = report;
    this.replay = replayCommand(scenario, report.seed, onlyFaults);
  }
}

/** Describes the failure, the necessary faults and the command to run it again, in a few lines. */
export function describeFailure(
  scenario: string,
  report: RunReport,
  onlyFaults: readonly number[] | undefined,
): string {
  const { failure, seed } = report;
  const faults = report.faults.filter(({ began }) => began);
  return [
    `${scenario}, seed ${String(seed)}: ${describeError(failure)}`,
    faults.length === 0
      ? '  without any fault'
      : `  with ${faults.length === 1 ? 'one fault' : `${String(faults.length)} faults`}:`,
    ...faults
      .slice(0, SHOWN_FAULTS)
      .map(
        ({ id, name, atMs, durationMs }) =>
          `    #${String(id)} at ${atMs.toFixed(1)} ms${durationMs > 0 ? `, for ${durationMs.toFixed(1)} ms` : ''}: ${name}`,
      ),
    ...(faults.length > SHOWN_FAULTS ? [`    and ${String(faults.length - SHOWN_FAULTS)} more`] : []),
    `  replay: ${replayCommand(scenario, seed, onlyFaults)}`,
  ].join('\n');
}

const SHOWN_FAULTS = 20;

/** The command that runs one seed of a scenario again, with these faults or with all. */
export function replayCommand(
  scenario: string,
  seed: number,
  onlyFaults?: readonly number[],
  program = simulateCommand(),
): string {
  const faults =
    onlyFaults === undefined ? '' : ` --faults ${onlyFaults.length === 0 ? 'none' : onlyFaults.join()}`;
  return `${program} --scenario ${scenario} --seed ${String(seed)}${faults}`;
}

/** The project's command for simulations: its own script, if it has one. Without `--no-install`, npx may fetch a stranger's program. */
function simulateCommand(): string {
  try {
    const {
      scripts = {},
      dependencies,
      devDependencies,
    } = JSON.parse(readFileSync('package.json', 'utf8')) as {
      scripts?: Record<string, string>;
      dependencies?: object;
      devDependencies?: object;
    };
    const script = Object.keys(scripts).find((name) => /quorate[- ]simulate/.test(scripts[name] ?? ''));
    if (script !== undefined) return `npm run ${script} --`;
    // That package has no program `quorate-simulate`.
    if ('quorate' in { ...dependencies, ...devDependencies }) return 'npx --no-install quorate simulate';
  } catch {
    // There is no project, so there is no script.
  }
  return 'npx --no-install quorate-simulate';
}
