// Tenants of all sizes under random limits with keys, on workers that are killed and deployed with other limits. It runs in virtual time.
import { RetryAfterError, type Runtime, sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createCoordinator, declareTask, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { type Job, KeyOracle, type Rule } from './key-oracle.js';

const LEASE_MS = 10_000;
const PER_MS = 2_000;
const TEN_MINUTES_MS = 600_000;
const ACTIONS = [
  'begin',
  'begin',
  'begin',
  'begin',
  'begin',
  'reuse',
  'reuse',
  'pause',
  'kill',
  'kill',
  'deploy',
] as const;

/** The violations of this seed as a text; undefined if there are none. */
export async function keyFaultOf(seed: number): Promise<string | undefined> {
  const runtime = createVirtualRuntime({ seed });
  const upTo = (most: number): number => 1 + Math.floor(runtime.random() * most);
  const oneOf = <T>(choices: readonly T[]): T => choices[upTo(choices.length) - 1] as T;
  const [store, oracle] = [memoryStore({ runtime }), new KeyOracle(() => runtime.now())];
  const declared = declareTask<Job>('work');
  const tasks = taskClient(createCoordinator({ db: store, runtime }), declared);
  const [story, jobs] = [[] as string[], new Map<string, Job>()];
  let serial = 0;

  function deploy(): Rule[] {
    const all: Rule[] = [
      { limit: upTo(3), by: 'tenant' },
      { limit: upTo(6), by: oneOf(['tenant', 'user'] as const), perMs: PER_MS },
      oneOf<Rule>([{ limit: upTo(6) }, { limit: upTo(2), by: 'user' }]),
    ];
    const chosen = all.filter(() => runtime.random() < 0.6);
    oracle.deployed(chosen);
    story.push(JSON.stringify(chosen));
    return chosen;
  }

  /** Starts a worker, and returns the function that kills it. */
  function start(): () => void {
    const process = { isAlive: true };
    const unlessDead = <T>(work: () => T | Promise<T>) =>
      process.isAlive ? work() : new Promise<never>(() => undefined);
    const run = async (job: Job): Promise<void> => {
      const end = oracle.began(job, process);
      await sleep(runtime, oneOf([50, 200, 1_500]));
      await unlessDead(end);
      if (runtime.random() > 0.1) return;
      // A kill may lose the failure, and with it the delay.
      oracle.owed(job);
      throw new RetryAfterError(1_000);
    };
    const limits = rules.map(({ by, ...rest }) => ({
      ...rest,
      ...(by && { key: ({ input }: { input: Job }) => input[by] }),
    }));
    const [concurrency, rate] = [limits.filter(({ perMs }) => !perMs), limits.find(({ perMs }) => perMs)];
    const task = defineTask(declared, (job) => unlessDead(() => run(job)), {
      maxAttempts: Infinity,
      ...(concurrency.length > 0 && { concurrency }),
      ...(rate && { rateLimit: { ...rate, perMs: PER_MS } }),
    });
    const db = store.behind(async (_, access) => {
      await sleep(runtime, runtime.random() * 10);
      return unlessDead(access);
    });
    const mortal: Runtime = {
      ...runtime,
      setTimer: (ms, fire, options) => runtime.setTimer(ms, () => void unlessDead(fire), options),
    };
    const worker = createCoordinator({
      db,
      runtime: mortal,
      definitions: [task],
      leaseMs: LEASE_MS,
      onError: () => undefined,
    });
    void worker.start();
    return () => {
      process.isAlive = false;
      oracle.killed(process);
      oracle.excuse(LEASE_MS + PER_MS);
    };
  }

  async function begin(ids: readonly string[]): Promise<void> {
    const [tenant, delayMs] = [`tenant ${String(upTo(3))}`, oneOf([0, 0, 0, 20_000])];
    const priority = oneOf(['low', 'normal', 'normal', 'high'] as const);
    const items = ids.map((id) => {
      const input = { serial: serial++, tenant, user: `user ${String(upTo(3))}` };
      jobs.set(id, input);
      oracle.owed(input, delayMs);
      return { id, input, delayMs, priority };
    });
    await tasks.beginMany(items);
  }

  async function pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await runtime.advance(1_000);
      oracle.check();
    }
  }

  let rules = deploy();
  let kills = Array.from({ length: upTo(3) }, start);
  for (let turn = 0; turn < 8; turn++) {
    const action = oneOf(ACTIONS);
    story.push(`${action} at ${String(runtime.now())}`);
    if (action === 'begin')
      await begin(Array.from({ length: oneOf([1, 5, 30]) }, (_, at) => `${String(turn)}-${String(at)}`));
    else if (action === 'reuse') {
      for (const [id, job] of [...jobs]) {
        if (runtime.random() > 0.3 || (await tasks.remove(id)) !== 'removed') continue;
        oracle.withdrawn(job);
        if (runtime.random() < 0.5) await begin([id]);
      }
    } else if (action === 'pause') {
      oracle.excuse(8_000);
      await tasks.pause();
      await pass(8);
      await tasks.resume();
    } else if (action === 'kill') {
      kills.shift()?.();
      if (kills.length === 0 || runtime.random() < 0.5) kills.push(start());
    } else {
      for (const kill of kills) kill();
      oracle.excuse(TEN_MINUTES_MS);
      rules = deploy();
      kills = kills.map(start);
    }
    await pass(oneOf([1, 2, 6]));
  }
  for (let round = 0; round < 300 && oracle.open > 0 && oracle.violations.length === 0; round++)
    await pass(5);
  const faults = [
    ...oracle.violations.slice(0, 3),
    ...(oracle.open > 0 ? [`${String(oracle.open)} tasks have not ended`] : []),
  ];
  for (const kill of kills) kill();
  return faults.length === 0 ? undefined : [`seed ${String(seed)} of keys:`, ...story, ...faults].join('\n');
}
