// Processes with endless backlogs share limits, through kills, pauses, cuts and lost answers. The oracle is a ledger of their runs.
import { type Runtime, sleep } from '@quorate/runtime';
import { Alarm } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { testSeeds } from '@quorate/simulator';
import { type Bucket, type BucketState, Limiter, type LimitStore, Permit } from '@quorate/sql/internal';
import { expect, it } from 'vitest';

const LEASE_MS = 3_000;
const CALM_MS = 8_000;

interface Entry {
  readonly process: object;
  readonly ids: readonly string[];
}

function world(seed: number) {
  const clock = createVirtualRuntime({ seed });
  const pick = <T>(...choices: T[]) => choices[Math.floor(clock.random() * choices.length)] as T;
  const total: Bucket = { id: 'total', limit: pick(1, 2, 3, 7), perMs: 0, isKeyed: false };
  const key: Bucket = { id: 'key', limit: pick(1, 2), perMs: 0, isKeyed: true };
  const buckets = pick([total], [total], [total, key]);
  // The chances that a claim finds nothing, and that a run leaves its permit to the poll.
  const [misses, leaves] = [pick(0, 0, 0.02), pick(0, 0.2)];
  const states = new Map<string, BucketState>();
  const running = new Set<Entry>();
  const excesses: string[] = [];

  function start() {
    const [tripMs, workMs, slots] = [pick(1, 5, 40), pick(30, 100, 400), pick(1, 3, 8)];
    const lagMs = pick(1, 15, 15, 50);
    const process = { pausedUntil: 0, cutUntil: 0, losesAnswer: false, hasWork: true, starts: 0 };
    const setTimer: Runtime['setTimer'] = (delayMs, run) => {
      const fire = (): void => {
        const leftMs = process.pausedUntil - clock.monotonic();
        if (leftMs <= 0) run();
        else if (leftMs < Infinity) timer = clock.setTimer(leftMs + clock.random(), fire);
      };
      let timer = clock.setTimer(delayMs, fire);
      return { cancel: () => timer.cancel() };
    };
    const runtime: Runtime = { ...clock, setTimer };
    const store: LimitStore = {
      prune: () => Promise.resolve(false),
      async change(_ids, read, change) {
        await sleep(runtime, tripMs * clock.random());
        if (clock.monotonic() < process.cutUntil) throw new Error('the line is cut');
        const result = change({ states, now: clock.now(), askedAt: read() });
        await sleep(runtime, tripMs * clock.random());
        if (!process.losesAnswer) return result;
        process.losesAnswer = false;
        throw new Error('the answer is lost');
      },
    };
    const alarm = new Alarm(runtime);
    const limiter = new Limiter({
      store,
      runtime,
      leaseMs: LEASE_MS,
      report: () => undefined,
      onFree: () => alarm.ring(),
    });
    let busy = 0;

    async function work(): Promise<void> {
      const entry = { process, ids: buckets.map(({ id }) => id) };
      running.add(entry);
      process.starts++;
      for (const { id, limit } of buckets)
        if ([...running].filter(({ ids }) => ids.includes(id)).length > limit)
          excesses.push(`${id} at ${String(clock.monotonic())}`);
      await sleep(runtime, workMs * clock.random());
      running.delete(entry);
    }

    async function use(first: Permit): Promise<void> {
      busy++;
      for (let permit: Permit | undefined = first; permit !== undefined;) {
        await sleep(runtime, tripMs * clock.random());
        if (permit.isValid() && clock.random() >= misses) await permit.run(work);
        else permit.cancel();
        await sleep(runtime, lagMs * clock.random());
        permit = process.hasWork && clock.random() >= leaves ? limiter.passOn(buckets) : undefined;
      }
      busy--;
      alarm.ring();
    }

    async function poll(): Promise<void> {
      while (process.hasWork) {
        const requests = Array.from({ length: slots - busy }, () => buckets);
        let waitMs = Infinity;
        for (const answer of await limiter.take(requests).catch(() => [{ waitMs: 100 }]))
          if (answer instanceof Permit) void use(answer);
          else waitMs = answer.waitMs;
        await alarm.wait(waitMs);
        await sleep(runtime, lagMs);
      }
    }

    void poll();
    return process;
  }

  return { clock, pick, states, running, excesses, start };
}

const { from, count } = testSeeds(16);

it.each(Array.from({ length: count }, (_, at) => from + at))(
  'permits that are passed on exceed no limit, starve nobody and all come back, seed %i',
  async (seed) => {
    const { clock, pick, states, running, excesses, start } = world(seed);
    const processes = new Set(Array.from({ length: pick(2, 3, 4) }, start));
    for (let round = 0; round < 4; round++) {
      await clock.advance(500 + 1_000 * clock.random());
      const victim = [...running][0]?.process;
      const process = [...processes].find((one) => one === victim) ?? pick(...processes);
      const fault = pick('kill', 'pause', 'cut', 'lost answer');
      const forMs = fault === 'kill' ? 2 * LEASE_MS : pick(LEASE_MS / 8, 2 * LEASE_MS);
      if (fault === 'lost answer') process.losesAnswer = true;
      else if (fault === 'cut') process.cutUntil = clock.monotonic() + forMs;
      else process.pausedUntil = fault === 'kill' ? Infinity : clock.monotonic() + forMs;
      if (fault === 'kill') processes.add(start()).delete(process);
      await clock.advance(forMs / 4);
      // Only the runs of a process that stands still for a whole lease stop counting.
      if (process.pausedUntil > clock.monotonic() + LEASE_MS)
        for (const entry of running) if (entry.process === process) running.delete(entry);
      await clock.advance((3 * forMs) / 4);
    }
    for (const process of processes) process.starts = 0;
    await clock.advance(CALM_MS);
    expect([...processes].filter(({ starts }) => starts === 0)).toEqual([]);
    for (const process of processes) process.hasWork = false;
    await clock.advance(1_500);
    expect([...states.values()].flatMap(({ holders }) => holders)).toEqual([]);
    expect(excesses).toEqual([]);
  },
);
