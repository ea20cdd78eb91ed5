// Random calls on schedules, in transactions that commit or roll back, between downtime, drains and running replicas. Replicas have
// wrong clocks, lose their database at any statement, lose the answer to a commit, and see a fail-over. See schedules-oracle.ts.
import assert from 'node:assert/strict';
import { createSchedules, type ScheduleCallOptions } from '@quorate/outbox';
import { seededRandom } from '@quorate/runtime';
import { drainInModel, type Model, passInModel, setInModel } from './schedules-oracle.js';
import { type Line, virtualDatabase } from './virtual-database.js';

/** Five minutes before Berlin's clocks go forward. */
const START = Date.UTC(2027, 2, 28, 0, 55);

/** Runs one history, and throws if it differs from the model. Returns how many ticks had each fate. */
export async function schedulesTrial(seed: number): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const pick = <const T>(...values: T[]): T => values[below(values.length)] as T;
  using world = await virtualDatabase(START + pick(0, 500), seed);
  const { runtime, db, sqlite } = world;
  const admin = createSchedules({ db, runtime });
  let model: Model = { schedules: new Map(), events: [], second: START };
  const story: unknown[] = [];

  function replica(line: Line = { isCut: false, losesAnswer: false }) {
    const skewMs = pick(0, 3_600_000, -90_000);
    const skewed = {
      ...runtime,
      now: () => runtime.now() + skewMs,
      monotonic: () => runtime.monotonic(),
      setTimer: runtime.setTimer.bind(runtime),
      random: runtime.random.bind(runtime),
      randomBytes: runtime.randomBytes.bind(runtime),
    };
    return createSchedules({ db: world.client(line), runtime: skewed, onError: () => undefined });
  }

  async function call(options: ScheduleCallOptions): Promise<void> {
    const id = pick('a', 'a', 'A', 'zoë@shop/1');
    const known = model.schedules.get(id);
    const what =
      known === undefined
        ? 'set'
        : pick('set', 'set', 'set', 'pause', 'pause', 'resume', 'resume', 'resume', 'remove');
    story.push(`${what} ${id}`);
    if (what !== 'set') {
      await admin[what](id, options);
      if (what === 'remove') model.schedules.delete(id);
      else if (known) known.paused = what === 'pause';
      return;
    }
    const [seconds, payload] = [pick(4, 10, 15, 30), story.length];
    const times = pick<object>(
      { everyMs: seconds * 1_000 },
      { cron: `*/${seconds} * * * * *`, timeZone: pick('UTC', 'Europe/Berlin') },
    );
    const late = { missed: pick('latest', 'all', 'none'), graceMs: pick(2_000, 20_000) };
    story.push({ ...times, ...late });
    await admin.set(
      id,
      { ...times, ...late, event: { topic: 't', key: pick(id, undefined), payload } },
      options,
    );
    setInModel(model, id, { ...late, periodMs: seconds * 1_000, payload });
  }

  async function transaction(): Promise<void> {
    const [before, rollback] = [structuredClone(model), new Error('rolled back')];
    try {
      await db.transaction(async (tx) => {
        for (let calls = 1 + below(3); calls > 0; calls--) await call({ tx });
        if (below(3) === 0) throw rollback;
      });
    } catch (error) {
      if (error !== rollback) throw error;
      story.push('rollback');
      model = before;
    }
  }

  async function pass(isRunning = false): Promise<void> {
    await runtime.advance(1_000 * below(pick(10, 70)));
    passInModel(model, runtime.now(), isRunning);
    story.push(runtime.now() - START);
  }

  async function drain(): Promise<void> {
    story.push('drain');
    const overdue = [...model.schedules].flatMap(([id, { paused, ticks }]) =>
      !paused && ticks.some(({ at, fate }) => fate === 'due' && at < runtime.now() - 60_000) ? id : [],
    );
    const named = await degraded();
    // Skipped ticks of a pause are recorded by the next drain, so they may show too.
    assert.deepEqual(
      overdue.filter((id) => !named.includes(id)),
      [],
      'an overdue schedule is not named',
    );
    let statements = below(14);
    const dying = {
      get isCut() {
        return statements-- <= 0;
      },
      losesAnswer: below(2) === 0,
    };
    await Promise.all([
      replica(dying)
        .drain()
        .catch((error: unknown) => assert.match(String(error), /the line is cut/)),
      below(2) === 0 && replica().drain(),
    ]);
    await replica().drain();
    drainInModel(model, runtime.now());
    await compare();
    assert.deepEqual(await degraded(), []);
  }

  async function degraded(): Promise<string[]> {
    const rows = await createSchedules({ db, runtime }).queues();
    return rows.flatMap(({ name, status }) => (status === 'degraded' ? name : []));
  }

  async function run(): Promise<void> {
    await drain();
    const replicas = [replica({ isCut: false, losesAnswer: true }), replica()].slice(below(2));
    for (const one of replicas) one.start();
    await pass(true);
    await Promise.all(replicas.map((one) => one.close()));
    await compare();
  }

  async function failOver(): Promise<void> {
    const [promote, before] = [world.standby(['outbox_recurring', 'outbox_message']), structuredClone(model)];
    await run();
    promote();
    story.push('fail-over');
    model = before;
    passInModel(model, runtime.now(), false);
  }

  async function compare(): Promise<void> {
    const events = sqlite.prepare(`select id || ' ' || payload from outbox_message`).pluck().all();
    assert.deepEqual(events.sort(), model.events.toSorted());
    const listed = await admin.list();
    assert.deepEqual(
      listed.map(({ id }) => id),
      [...model.schedules.keys()].sort(),
    );
    for (const { id, recent, nextTickAt, problem } of listed) {
      const { ticks, paused, periodMs } = model.schedules.get(id) ?? assert.fail();
      const next = paused ? null : (Math.floor(runtime.now() / periodMs) + 1) * periodMs;
      assert.deepEqual([nextTickAt, problem], [next, null]);
      if (paused) continue;
      const recorded = recent
        .toReversed()
        .flatMap((record) => Array<string>(record.ticks).fill(record.outcome));
      const fates = ticks.map(({ fate }) => fate);
      assert.deepEqual(recorded, recent.length === 10 ? fates.slice(-recorded.length) : fates);
    }
  }

  try {
    for (let step = 0; step < 30; step++) {
      await pick(
        () => call({}),
        () => call({}),
        transaction,
        transaction,
        drain,
        pick(run, failOver),
      )();
      if (below(3) > 0) await pass();
    }
    await drain();
  } catch (cause) {
    throw new Error(`seed ${seed}: ${JSON.stringify(story)}`, { cause });
  }
  const counts: Record<string, number> = {};
  for (const { ticks } of model.schedules.values())
    for (const { fate } of ticks) counts[`${fate} by schedules`] = (counts[`${fate} by schedules`] ?? 0) + 1;
  return counts;
}
