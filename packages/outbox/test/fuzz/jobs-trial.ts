// Random jobs on replicas that join, close, crash, lose their database and see it fail over, through pauses and through deployments
// that change options, schedules and names, or roll back. Runs take from a millisecond to over an hour. See jobs-oracle.ts.
import assert from 'node:assert/strict';
import {
  createScheduler,
  jobAdmin,
  type JobOptions,
  NonRetryableError,
  RetryAfterError,
  SkipTickError,
  type Tick,
} from '@quorate/outbox';
import { seededRandom, sleep } from '@quorate/runtime';
import { type JobHistory, judgeJob, LEASE, type Period, POLL } from './jobs-oracle.js';
import { tablesInMaps, tablesInSqlite } from './job-tables.js';
import type { Line } from './virtual-database.js';

/** Ten minutes before Berlin's clocks go forward. */
const START = Date.UTC(2027, 2, 28, 0, 50, 0, 500);
const FAULTS = [
  'add',
  'add',
  'stop',
  'cut',
  'answer',
  'pause',
  'pause',
  'run',
  'crash',
  'fail-over',
  'deploy',
  'deploy',
] as const;
/** What a call may do, and what the ledger says of it. */
const FATES = {
  works: 'done',
  slow: 'done',
  throws: 'thrown',
  hangs: 'thrown',
  overruns: 'thrown',
  refuses: 'refused',
  postpones: 'postponed',
  declines: 'declined',
} as const;

interface Job {
  readonly name: string;
  readonly periodMs: number;
  readonly options: JobOptions;
}

/** Runs one history, and throws if it breaks a rule. Returns how often each outcome occurred. */
export async function jobsTrial(seed: number): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const pick = <T>(...values: T[]): T => values[below(values.length)] as T;
  using world = seed % 25 === 1 ? await tablesInSqlite(START, seed) : tablesInMaps(START, seed);
  const { runtime } = world;
  const admin = jobAdmin(world.client({ isCut: false, losesAnswer: false }));
  const unit = pick(1_000, 1_000, 1_000, 60_000);
  const pass = (most: number): Promise<void> => runtime.advance(1 + below(most * unit));
  const begin = (): Period => ({ from: runtime.now(), to: Infinity });

  function draw(name: string, periodMs = pick(20, 30, 60) * unit): Job {
    const first = periodMs === 60 * unit ? '0' : `${pick('*', '0')}/${periodMs / unit}`;
    const cron = {
      cron: `${first} * * * *${unit === 1_000 ? ' *' : ''}`,
      timeZone: pick('UTC', 'Europe/Berlin'),
    };
    const options = {
      ...(below(4) === 0 ? cron : { everyMs: periodMs }),
      missed: pick('latest', 'all', 'none'),
      graceMs: pick(10, 45) * unit,
      overlap: pick('skip', 'wait', 'allow'),
      maxAttempts: pick(1, 3),
      interrupted: pick('repeat', 'repeat', 'fail'),
      ...(below(4) > 0 && { timeoutMs: pick(15, 70) * unit }),
      backoff: { minMs: unit, maxMs: 5 * unit, jitter: pick('none', 'full') },
    } satisfies JobOptions;
    return { name, periodMs, options };
  }

  const histories = new Map<string, JobHistory>();
  function historyOf(name: string): JobHistory {
    const history = histories.get(name) ?? { releases: [], pauses: [], lives: [], overruns: [], ledger: [] };
    histories.set(name, history);
    return history;
  }
  const [faults, storms] = [[] as string[], [] as Period[]];
  const isRough = below(3) > 0;
  let isCalm = false;
  let failOvers = 0;
  /** The calls at work, each with whether another one must still wait for it. */
  const atWork = new Set<{ name: string; excludes(): boolean }>();

  async function run(
    { name, options }: Job,
    life: Period,
    signal: AbortSignal,
    { at, manual }: Tick,
  ): Promise<void> {
    const [call, history, server] = [begin(), historyOf(name), failOvers];
    const isAlone = options.overlap !== 'allow';
    if (call.from > life.to) faults.push(`${name} began in a closing process at ${call.from}`);
    if (!manual && at > call.from) faults.push(`${name} ran before its tick`);
    if (isAlone && [...atWork].some((one) => one.name === name && one.excludes()))
      faults.push(`two runs of ${name} overlap at ${call.from}`);
    const isUndisturbed = (): boolean =>
      life.to === Infinity && (!isRough || storms.every(({ to }) => to < call.from));
    const self = {
      name,
      excludes: () => server === failOvers && (!signal.aborted || (isAlone && isUndisturbed())),
    };
    const { timeoutMs } = options;
    const long = timeoutMs === undefined ? 'slow' : pick('slow', 'hangs', 'overruns');
    const fate =
      isCalm || below(2) === 0
        ? 'works'
        : pick(long, long, long, 'throws', 'refuses', 'postpones', 'declines');
    if (!manual) history.ledger.push({ tickAt: at, at: call.from, is: FATES[fate] });
    if (fate === 'throws') throw pick(new Error('no luck'), new RetryAfterError(unit));
    if (fate === 'refuses') throw new NonRetryableError('never');
    if (fate === 'postpones') throw new RetryAfterError(3 * unit, { usesAttempt: false });
    if (fate === 'declines') throw new SkipTickError('declined');
    if (fate === 'overruns') history.overruns.push(call);
    const limitMs = timeoutMs ?? 70 * unit;
    const ms = {
      works: pick(1, below(2 * unit)),
      slow: below(limitMs),
      hangs: 1e9,
      // In a history of minutes, some go on for more than an hour after their time limit.
      overruns: limitMs + 1 + below(pick(55, 55, 110) * unit),
    };
    atWork.add(self);
    try {
      await sleep(runtime, ms[fate], fate === 'overruns' ? {} : { signal });
    } finally {
      atWork.delete(self);
      call.to = runtime.now();
    }
  }

  function replica() {
    const line: Line = { isCut: false, losesAnswer: false };
    const [life, skewMs] = [begin(), pick(0, 3_600_000, -90_000)];
    for (const { name } of jobs) historyOf(name).lives.push(life);
    const scheduler = createScheduler({
      db: world.client(line),
      runtime: {
        ...runtime,
        now: () => runtime.now() + skewMs,
        monotonic: () => runtime.monotonic(),
        setTimer: runtime.setTimer.bind(runtime),
        random: runtime.random.bind(runtime),
        randomBytes: runtime.randomBytes.bind(runtime),
      },
      leaseMs: LEASE * unit,
      pollMs: POLL * unit,
      jobs: Object.fromEntries(
        jobs.map((job) => [job.name, { ...job.options, run: run.bind(null, job, life) }]),
      ),
      onError: () => undefined,
    });
    return { line, life, scheduler };
  }
  const replicas = new Set<ReturnType<typeof replica>>();
  const closing: Promise<void>[] = [];
  async function add(): Promise<void> {
    const one = replica();
    replicas.add(one);
    await one.scheduler.start();
  }
  function stop(one: ReturnType<typeof replica>, crashes = false): void {
    replicas.delete(one);
    one.life.to = runtime.now();
    Object.assign(one.line, { isCut: crashes, losesAnswer: false });
    closing.push(one.scheduler.close({ drainMs: crashes ? 0 : isRough ? unit : 80 * unit }));
  }

  let [jobs, before] = [[] as readonly Job[], [] as readonly Job[]];
  /** Either the old replicas stop first, or they run beside the new one for a while. */
  async function deploy(next: readonly Job[]): Promise<void> {
    if (below(2) === 0) {
      for (const one of replicas) stop(one);
      await pass(90);
    }
    const old = [...replicas];
    const releases = next.filter((job) => !jobs.includes(job)).map((job) => ({ ...job, ...begin() }));
    for (const release of releases) historyOf(release.name).releases.push(release);
    [before, jobs] = [jobs, next];
    await add();
    if (old.length > 0) await pass(40);
    for (const one of old) stop(one);
    for (const release of releases) release.to = runtime.now();
    await runtime.advance(POLL * unit + 1);
  }
  async function during(periods: Period[], work: () => Promise<void>): Promise<void> {
    const period = begin();
    periods.push(period);
    await work();
    period.to = runtime.now();
  }

  await deploy(below(4) === 0 ? [draw('a'), draw('b')] : [draw('a')]);
  for (let step = 0; step < 16; step++) {
    const [one, job, fault] = [pick(...replicas, undefined), pick(...jobs), pick(...FAULTS)];
    if (fault === 'add' && replicas.size < 3) await add();
    if (fault === 'answer' && one) one.line.losesAnswer = true;
    if (fault === 'run') await admin.runNow(job.name);
    if (one && (fault === 'stop' || (fault === 'crash' && isRough))) stop(one, fault === 'crash');
    if (fault === 'deploy') {
      const changed = pick(draw(job.name), draw(job.name), draw(job.name, job.periodMs), {
        ...job,
        name: `${job.name}${step}`,
      });
      const rollsBack = before.length > 0 && below(3) === 0;
      await deploy(rollsBack ? before : jobs.map((other) => (other === job ? changed : other)));
    }
    if (fault === 'pause')
      await during(historyOf(job.name).pauses, async () => {
        await admin.pause(job.name);
        await pass(pick(0.02, 60));
        if (below(5) === 0) await deploy(jobs.map((other) => (other === job ? draw(job.name) : other)));
        await admin.resume(job.name);
      });
    if (fault === 'cut')
      await during(storms, async () => {
        for (const { line } of replicas) line.isCut = true;
        // In seconds whatever the unit, because every second of a cut costs retries.
        await runtime.advance(below(isRough ? 90_000 : 8_000));
        for (const { line } of replicas) line.isCut = false;
      });
    if (fault === 'fail-over' && isRough)
      await during(storms, async () => {
        const promote = world.standby();
        const ledgers = [...histories.values()].map((history) => [history, [...history.ledger]] as const);
        await pass(25);
        promote();
        failOvers++;
        for (const [history, ledger] of ledgers) history.ledger = ledger;
      });
    await pass(30);
  }
  isCalm = true;
  // Names that were given up come back, so that their ticks can be judged to the end.
  jobs = [...histories].flatMap(([name, { releases }]) =>
    releases.slice(-1).map((last) => ({ ...last, name })),
  );
  for (const one of replicas) stop(one);
  await add();
  const calmSince = runtime.now();
  await runtime.advance(340 * unit);
  for (const one of replicas) stop(one);
  await runtime.advance(10 * unit);
  await Promise.all(closing);

  const counts: Record<string, number> = {};
  for (const [name, history] of histories) {
    const rows = await admin.runs(name, { limit: 100 });
    try {
      for (const kind of judgeJob(history, rows, { unit, storms, isRough, calmSince }))
        counts[kind] = (counts[kind] ?? 0) + 1;
    } catch (cause) {
      throw new Error(`seed ${seed}, job ${name}: ${JSON.stringify({ ...history, storms, rows })}`, {
        cause,
      });
    }
  }
  assert.deepEqual(faults, [], `seed ${seed}`);
  return counts;
}
