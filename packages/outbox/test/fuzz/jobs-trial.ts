// Random jobs on replicas that crash, restart, lose their database and see it fail over. The oracle counts the ticks itself,
// and compares them with a ledger that the jobs write and with the table of runs.
import assert from 'node:assert/strict';
import { createScheduler, jobAdmin, type JobOptions, type Tick } from '@quorate/outbox';
import { seededRandom, sleep } from '@quorate/runtime';
import { type Line, virtualDatabase } from './virtual-database.js';

const SECOND = 1_000;
const START = Date.UTC(2027, 2, 28, 0, 50, 0, 500);
const TABLES = ['outbox_job', 'outbox_job_run'];

/** What a job writes into the database, so a fail-over takes it back too. */
interface Entry {
  readonly job: string;
  readonly tickAt: number;
  readonly is: 'begun' | 'done' | 'thrown';
}

interface Row {
  readonly outcome: string;
  readonly reason: string | null;
  readonly tick_at: number;
  readonly last_tick_at: number;
  readonly ticks: number;
}

/** Runs one history, and throws if it breaks a rule. Returns how often each outcome occurred. */
export async function jobsTrial(seed: number): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const pick = <T>(...values: T[]): T => values[below(values.length)] as T;
  using world = await virtualDatabase(START, seed);
  const { runtime, sqlite } = world;
  const admin = jobAdmin(world.db);
  const jobs = ['a', 'b', 'c'].map((name) => {
    const periodMs = pick(20, 30, 60) * SECOND;
    const cron = periodMs === 60 * SECOND ? '* * * * *' : `*/${String(periodMs / SECOND)} * * * * *`;
    const options = {
      ...pick<JobOptions>({ everyMs: periodMs }, { cron, timeZone: 'Europe/Berlin' }),
      missed: pick('latest', 'all', 'none'),
      graceMs: 10 * SECOND,
      overlap: pick('skip', 'wait', 'allow'),
      maxAttempts: pick(1, 3),
      interrupted: pick('repeat', 'repeat', 'fail'),
      timeoutMs: 70 * SECOND,
      backoff: { minMs: SECOND, maxMs: 5 * SECOND },
    } satisfies JobOptions;
    return { name, periodMs, options, wasPaused: false };
  });
  let ledger: Entry[] = [];
  const faults: string[] = [];
  /** Whether a run may have been interrupted. Cut lines and lost answers alone interrupt nothing. */
  const isRough = below(3) > 0;
  let isCalm = false;
  let failOvers = 0;
  const atWork = new Set<{ job: string; signal: AbortSignal; line: Line; failOvers: number }>();

  async function run(line: Line, signal: AbortSignal, { job, at, manual }: Tick): Promise<void> {
    if (!manual && at > runtime.now()) faults.push(`${job} ran before its tick`);
    const others = [...atWork].filter((one) => one.job === job && one.failOvers === failOvers);
    if (
      jobs.find(({ name }) => name === job)?.options.overlap !== 'allow' &&
      others.some((one) => !one.signal.aborted)
    )
      faults.push(`two runs of ${job} overlap at ${String(at)}`);
    const write = (is: Entry['is']): unknown => manual || ledger.push({ job, tickAt: at, is });
    const self = { job, signal, line, failOvers };
    atWork.add(self);
    write('begun');
    try {
      const fate = isCalm ? 'works' : pick('works', 'works', 'works', 'works', 'slow', 'throws', 'hangs');
      if (fate === 'works' || fate === 'slow') write('done');
      else write('thrown');
      if (fate === 'throws') throw new Error('no luck');
      await sleep(runtime, { works: below(2 * SECOND), slow: below(50 * SECOND), hangs: 1e9 }[fate], {
        signal,
      });
    } finally {
      atWork.delete(self);
    }
  }

  function replica() {
    const line: Line = { isCut: false, losesAnswer: false };
    const own = jobs.map(({ name, options }) => [name, { ...options, run: run.bind(null, line) }] as const);
    const scheduler = createScheduler({
      db: world.client(line),
      runtime: { ...runtime, ...skewed(pick(0, 3_600_000, -90_000)) },
      jobs: Object.fromEntries(own),
      onError: () => undefined,
    });
    return { line, scheduler };
  }
  const skewed = (byMs: number) => ({
    now: () => runtime.now() + byMs,
    monotonic: () => runtime.monotonic(),
    setTimer: runtime.setTimer.bind(runtime),
    random: runtime.random.bind(runtime),
    randomBytes: runtime.randomBytes.bind(runtime),
  });
  const replicas: ReturnType<typeof replica>[] = [];
  const closing: Promise<void>[] = [];
  async function add(): Promise<void> {
    replicas.push(replica());
    await replicas.at(-1)?.scheduler.start();
  }
  await add();

  for (let step = 0; step < 25; step++) {
    const [one, job] = [pick(...replicas, undefined), pick(...jobs)];
    const fault = pick('add', 'add', 'stop', 'cut', 'answer', 'answer', 'pause', 'run', 'crash', 'fail-over');
    if (fault === 'add' && replicas.length < 3) await add();
    if (fault === 'answer' && one) one.line.losesAnswer = true;
    if (fault === 'run') await admin.runNow(job.name);
    if (fault === 'pause') {
      job.wasPaused = true;
      await admin.pause(job.name);
      await runtime.advance(below(60 * SECOND));
      await admin.resume(job.name);
    }
    if (fault === 'cut') {
      for (const { line } of replicas) line.isCut = true;
      await runtime.advance(below(isRough ? 90 * SECOND : 8 * SECOND));
      for (const { line } of replicas) line.isCut = false;
    }
    if (one && (fault === 'stop' || (fault === 'crash' && isRough))) {
      replicas.splice(replicas.indexOf(one), 1);
      one.line.isCut = fault === 'crash';
      one.line.losesAnswer = false;
      const drainMs = fault === 'crash' ? 0 : isRough ? SECOND : 80 * SECOND;
      closing.push(one.scheduler.close({ drainMs }));
      if (!isRough) await runtime.advance(below(20 * SECOND));
    }
    if (fault === 'fail-over' && isRough) {
      const [promote, entries] = [world.standby(TABLES), [...ledger]];
      await runtime.advance(below(25 * SECOND));
      promote();
      failOvers++;
      ledger = entries;
    }
    await runtime.advance(below(30 * SECOND));
  }
  isCalm = true;
  await add();
  const calmSince = runtime.now();
  await runtime.advance(300 * SECOND);
  closing.push(...replicas.map(({ scheduler }) => scheduler.close()));
  await runtime.advance(10 * SECOND);
  await Promise.all(closing);

  const counts: Record<string, number> = {};
  for (const { name, periodMs, options, wasPaused } of jobs) {
    const rows = sqlite
      .prepare('select * from outbox_job_run where job = ? and by_hand = 0')
      .all(name) as Row[];
    for (const row of rows)
      assert.equal(
        row.ticks,
        1 + (row.last_tick_at - row.tick_at) / periodMs,
        `${name} miscounts skipped ticks`,
      );
    for (let at = Math.ceil(START / periodMs) * periodMs; at < calmSince + 280 * SECOND; at += periodMs) {
      const tick = `seed ${String(seed)}: tick ${String((at - START) / SECOND)} of ${JSON.stringify(options)}`;
      const found = rows.filter((row) => row.tick_at <= at && at <= row.last_tick_at);
      assert.equal(found.length, 1, `${tick} has ${String(found.length)} records`);
      const { outcome, reason } = found[0] ?? assert.fail(tick);
      const times = (is: Entry['is']): number =>
        ledger.filter((entry) => entry.job === name && entry.tickAt === at && entry.is === is).length;
      const kind = outcome === 'skipped' ? String(reason) : outcome;
      counts[kind] = (counts[kind] ?? 0) + 1;
      if (outcome === 'succeeded') assert.ok(times('done') > 0, `${tick} succeeded, and its work is lost`);
      if (outcome === 'skipped') assert.equal(times('begun'), 0, `${tick} is skipped, and began`);
      if (kind === 'paused') assert.ok(wasPaused, `${tick} is skipped without a pause`);
      if (kind === 'missed') assert.notEqual(options.missed, 'all', `${tick} is missed`);
      if (kind === 'busy') assert.equal(options.overlap, 'skip', `${tick} is skipped as busy`);
      if (at > calmSince + 240 * SECOND) assert.equal(outcome, 'succeeded', `${tick} is ${kind} in a calm`);
      if (options.interrupted === 'fail' && options.maxAttempts === 1)
        assert.ok(times('begun') <= 1, `${tick} began twice`);
      if (isRough || outcome === 'skipped') continue;
      assert.equal(
        times('done'),
        outcome === 'succeeded' ? 1 : 0,
        `${tick} is done ${String(times('done'))} times`,
      );
      if (outcome === 'failed') assert.equal(times('thrown'), options.maxAttempts, `${tick} lost an attempt`);
    }
  }
  assert.deepEqual(faults, [], `seed ${String(seed)}`);
  return counts;
}
