// Tenants of all sizes under random limits with keys, beside a queue without limits. Workers are killed, replaced and deployed with
// other limits. It runs in virtual time, in memory or on a database whose clock it sets.
import { RetryAfterError, seededRandom, sleep } from '@quorate/runtime';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import * as today from '@quorate/tcc-saga';
import type { Kit } from './earlier-releases.js';
import { ALARM_MS, type Job, KeyOracle, type Rule } from './key-oracle.js';
import { Network, Process } from './race-network.js';
import type { Server } from './race-servers.js';

const LEASE_MS = 10_000;
const TEN_MINUTES_MS = 600_000;
/** The time for which health believes in a worker that was killed. */
const REPORT_MS = 200_000;
/** After this time, a process without work no longer counts its queues. */
const IDLE_MS = 45_000;
/** The longest way of a statement or an answer. */
const TRAVEL_MS = { usual: 12, slow: 40 };
const POLLS = 8;
const WEIGHTS = { begin: 20, reuse: 6, kill: 6, replace: 5, poll: 3, pause: 3, abandon: 1, deploy: 1 };
/** The first action meets an empty queue, where no other work can hide a fault. */
const OPENINGS = ['begin', 'poll', 'crowd', 'replace', 'abandon'] as const;
type Action = keyof typeof WEIGHTS | (typeof OPENINGS)[number];
const ACTIONS = Object.entries(WEIGHTS).flatMap(([name, length]) =>
  Array.from({ length }, () => name as Action),
);

interface Replica {
  readonly process: Process;
  readonly coordinator: today.Coordinator;
}

/** The violations of this seed as a text; undefined if there are none. Without a server, it plays in memory. */
export async function keyFaultOf(
  seed: number,
  server?: Server,
  kit: Kit = today,
): Promise<string | undefined> {
  await server?.deleteTasks();
  const trial = new KeyTrial(seed, server, kit);
  const faults = await trial.network.run(trial.play());
  return faults.length === 0
    ? undefined
    : [`seed ${String(seed)} of keys:`, ...trial.story, ...faults].join('\n');
}

class KeyTrial {
  readonly network: Network;
  readonly story: string[] = [];
  readonly #kit: Kit;
  readonly #clock: VirtualRuntime;
  /** Draws the actions. The code under test has another source, so that each release meets the same ones. */
  readonly #random: () => number;
  readonly #oracle: KeyOracle;
  readonly #slots: number;
  /** A database costs too much time to wait for the end of every backlog. */
  readonly #awaitsEnd: boolean;
  readonly #queue: string;
  readonly #web: Replica;
  readonly #tasks: today.TaskClient<Job>;
  readonly #mails: today.TaskClient<Job>;
  readonly #jobs = new Map<string, Job>();
  readonly #polls = new Map<number, number>();
  readonly #workers: Replica[] = [];
  #rules: readonly Rule[] = [];
  #serial = 0;
  #travelMs = TRAVEL_MS.usual;
  #killedAtMs = -Infinity;

  constructor(seed: number, server: Server | undefined, kit: Kit) {
    const clock = createVirtualRuntime({ seed });
    this.#kit = kit;
    this.#clock = clock;
    this.#random = seededRandom(-seed);
    this.#slots = this.#oneOf([16, 16, 64]);
    this.#awaitsEnd = server === undefined;
    this.#oracle = new KeyOracle(() => clock.now(), this.#slots);
    this.network = new Network(clock, server, (isInTransaction) =>
      isInTransaction ? 0 : Math.floor(clock.random() * this.#travelMs),
    );
    // The database keeps the limits of earlier seeds.
    this.#queue = `work ${String(seed)}`;
    this.#web = this.#start(new Process(clock), []);
    this.#tasks = kit.taskClient(this.#web.coordinator, kit.declareTask<Job>(this.#queue));
    this.#mails = kit.taskClient(this.#web.coordinator, kit.declareTask<Job>('mail'));
  }

  async play(): Promise<string[]> {
    const oracle = this.#oracle;
    try {
      await sleep(this.#clock, IDLE_MS);
      const opening = this.#oneOf(OPENINGS);
      this.#drawRules(opening === 'replace' ? 0.85 : 0.5);
      this.#startWorkers(opening === 'crowd' ? 1 : this.#upTo(3));
      for (let turn = 0; turn < 6 && oracle.violations.length === 0; turn++) {
        const action = turn === 0 ? opening : this.#oneOf(ACTIONS);
        this.story.push(`${action} at ${String(this.#clock.now())}`);
        await this.#actions[action]();
        await this.#mail();
        await this.#pass(this.#oneOf([1, 2, 6]));
      }
      for (
        let left = this.#awaitsEnd ? 10_000 : 15;
        left > 0 && oracle.open > 0 && oracle.violations.length === 0;
      ) {
        await this.#pass(1);
        if (!oracle.isExcused) left--;
      }
      if (oracle.violations.length > 0) return oracle.violations.slice(0, 3);
      return this.#awaitsEnd && oracle.open > 0 ? [`${String(oracle.open)} tasks have not ended`] : [];
    } finally {
      for (const { process } of [this.#web, ...this.#workers]) process.kill();
    }
  }

  readonly #actions: Record<Action, () => Promise<void> | void> = {
    begin: () => this.#begin(this.#drawJobs(this.#oneOf([1, 5, 30])), this.#oneOf([0, 0, 0, 20_000])),
    poll: () => this.#begin(this.#drawJobs(9).map((job, at) => (at < 6 ? { ...job, kind: 'poll' } : job))),
    crowd: async () => {
      await this.#begin(
        this.#drawJobs(250).map((job) => {
          const key = `small ${String(Math.floor(job.serial / 5))}`;
          return { ...job, kind: 'crowd', priority: 'normal', tenant: key, user: key };
        }),
      );
      // A slow network makes this backlog last as long as a large one.
      this.#travelMs = TRAVEL_MS.slow;
      await this.#mail();
      await this.#pass(4);
      this.#travelMs = TRAVEL_MS.usual;
    },
    reuse: async () => {
      for (const [id, job] of [...this.#jobs].filter(([, { kind }]) => kind !== 'crowd')) {
        const next = this.#drawJobs(this.#oneOf([0, 1]));
        const delayMs = this.#oneOf([0, 0, 0, 20_000]);
        if (this.#random() > 0.3 || (await this.#tasks.remove(id)) !== 'removed') continue;
        this.#oracle.withdrawn(job);
        await this.#begin(next, delayMs, id);
      }
    },
    pause: async () => {
      this.#oracle.excuseKeys(8_000);
      await this.#tasks.pause();
      await this.#pass(8);
      await this.#tasks.resume();
    },
    kill: () => {
      this.#kill(1);
      if (this.#workers.length === 0 || this.#random() < 0.5) this.#startWorkers(1);
    },
    replace: async () => {
      await this.#leaveBacklog();
      this.#rules = this.#rules.map((rule) => ({
        ...rule,
        limit: rule.limit + (rule.by === 'tenant' ? this.#oneOf([0, 2, 4]) : 0),
      }));
      this.#oracle.raised(this.#rules);
      this.story.push(JSON.stringify(this.#rules));
      this.#startWorkers();
      await this.#pass(10);
    },
    abandon: async () => {
      await this.#leaveBacklog();
      await sleep(this.#clock, ALARM_MS + Math.max(0, this.#killedAtMs + REPORT_MS - this.#clock.now()));
      this.#oracle.abandoned(this.#web.coordinator.health().status);
      this.#startWorkers();
    },
    deploy: () => {
      this.#kill(Infinity);
      this.#oracle.excuseKeys(TEN_MINUTES_MS);
      this.#drawRules();
      this.#startWorkers();
    },
  };

  /** `share` is the chance of each limit. */
  #drawRules(share = 0.5): void {
    const perMs = this.#oneOf([2_000, 20_000]);
    const all: Rule[] = [
      { limit: this.#upTo(4), by: 'tenant' },
      this.#oneOf<Rule>([{ limit: this.#upTo(6) }, { limit: this.#upTo(2), by: 'user' }]),
      { limit: this.#upTo(8), by: 'tenant', perMs },
      { limit: this.#upTo(3), by: 'user', perMs },
    ];
    this.#rules = all.filter(() => this.#random() < share);
    this.#oracle.deployed(this.#rules);
    this.story.push(JSON.stringify(this.#rules));
  }

  #drawJobs(length: number): Job[] {
    const tenant = `tenant ${String(this.#upTo(3))}`;
    const priority = this.#oneOf(['low', 'normal', 'normal', 'high'] as const);
    const users = this.#oneOf([1, 3, 12]);
    return Array.from({ length }, () => ({
      serial: this.#serial++,
      kind: 'plain',
      tenant,
      user: `user ${String(this.#upTo(users))}`,
      priority,
    }));
  }

  async #begin(jobs: readonly Job[], delayMs = 0, reusedId?: string): Promise<void> {
    const items = jobs.map((input) => ({
      id: reusedId ?? String(input.serial),
      input,
      delayMs,
      priority: input.priority,
    }));
    for (const { id, input } of items) {
      this.#jobs.set(id, input);
      this.#oracle.owed(input, delayMs);
    }
    await this.#tasks.beginMany(items);
  }

  async #mail(): Promise<void> {
    const input: Job = { serial: this.#serial++, kind: 'mail', tenant: '', user: '', priority: 'normal' };
    this.#oracle.owed(input);
    await this.#mails.begin({ input });
  }

  #startWorkers(count = this.#upTo(3)): void {
    const limits = this.#rules.map(({ by, ...rest }) => ({
      ...rest,
      ...(by && { key: ({ input }: { input: Job }) => input[by] }),
    }));
    const options = {
      maxAttempts: Infinity,
      localConcurrency: this.#slots,
      concurrency: limits.filter(({ perMs }) => perMs === undefined),
      rateLimit: limits.flatMap(({ perMs, ...rest }) => (perMs === undefined ? [] : { ...rest, perMs })),
    };
    this.#oracle.excuse(0);
    this.story.push(`${String(count)} workers with ${String(this.#slots)} slots start`);
    for (let started = 0; started < count; started++) {
      const process = new Process(this.#clock);
      const work = this.#kit.defineTask(this.#queue, (job: Job) => this.#attempt(job, process), options);
      const mail = this.#kit.defineTask('mail', (job: Job) => this.#oracle.mailed(job));
      this.#workers.push(this.#start(process, [work, mail]));
    }
  }

  #start(process: Process, definitions: today.AnyDefinition[]): Replica {
    const coordinator = this.#kit.createCoordinator({
      db: this.network.databaseOf(process),
      runtime: process.runtime,
      definitions,
      leaseMs: LEASE_MS,
      onError: () => undefined,
    });
    void coordinator.start();
    return { process, coordinator };
  }

  async #attempt(job: Job, process: Process): Promise<void> {
    const { runtime, death } = process;
    death.throwIfAborted();
    const end = this.#oracle.began(job, process);
    await sleep(
      runtime,
      job.kind === 'crowd' ? 10 : ([50, 200, 1_500][Math.floor(3 * runtime.random())] ?? 0),
    );
    end();
    const polls = (this.#polls.get(job.serial) ?? 0) + 1;
    this.#polls.set(job.serial, polls);
    if (job.kind === 'poll' ? polls >= POLLS : runtime.random() > 0.1) return;
    // A kill may lose the failure, and with it the delay.
    this.#oracle.owed(job);
    throw new RetryAfterError(1_000, { usesAttempt: job.kind !== 'poll' });
  }

  #kill(count: number): void {
    for (const { process } of this.#workers.splice(0, count)) {
      process.kill();
      this.#oracle.killed(process);
    }
    this.#killedAtMs = this.#clock.now();
    this.#oracle.excuse(LEASE_MS);
    this.#oracle.excuseKeys(LEASE_MS + Math.max(0, ...this.#rules.map(({ perMs = 0 }) => perMs)));
  }

  /** Closes all workers while a tenant has work left. */
  async #leaveBacklog(): Promise<void> {
    await this.#begin(this.#drawJobs(12));
    await this.#pass(2);
    const workers = this.#workers.splice(0);
    await Promise.all(workers.map(({ coordinator }) => coordinator.close()));
    for (const { process } of workers) process.kill();
  }

  async #pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await sleep(this.#clock, 1_000);
      this.#oracle.check();
    }
  }

  #upTo(most: number): number {
    return 1 + Math.floor(this.#random() * most);
  }

  #oneOf<T>(choices: readonly T[]): T {
    return choices[this.#upTo(choices.length) - 1] as T;
  }
}
