/** One library's turn at backlogs of jobs. It answers each number with the rates of a backlog of that size. */
import { strict as assert } from 'node:assert';
import { createRequire } from 'node:module';
import { GCProfiler, type GCProfilerResult } from 'node:v8';
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { Pool } from 'pg';
import { defineTask, quorate } from 'quorate';
import { now } from './workloads.js';

/** The default for a task. */
const CONCURRENCY = 64;
const PAGE = 500;

type Call = (...args: unknown[]) => Promise<unknown>;
type Work = (n: number) => Promise<void> | undefined;

/** A queue whose worker has not started. */
interface Queue {
  enqueue(page: readonly number[]): Promise<unknown>;
  start(): Promise<unknown>;
  close(): Promise<unknown>;
}

interface BullModule {
  readonly Queue: new (
    name: string,
    options: object,
  ) => Record<'addBulk' | 'setGlobalConcurrency' | 'close', Call>;
  readonly Worker: new (
    name: string,
    run: (job: { data: number }) => unknown,
    options: object,
  ) => Record<'run' | 'close', Call>;
}

interface GraphileModule {
  readonly Logger: new (factory: () => () => void) => unknown;
  readonly runMigrations: Call;
  readonly run: (options: object) => Promise<{ stop: Call }>;
}

const ADD_JOBS = `select count(*) from graphile_worker.add_jobs(array(
  select ('job', to_json(n), null, null, null, null, null, null)::graphile_worker.job_spec from unnest($1::integer[]) as n))`;

const QUEUES = {
  async 'Quorate’s tasks'(ran: Work): Promise<Queue> {
    const job = defineTask('job', ran, limit && { concurrency: limit.concurrency });
    const q = await quorate({ db: pool, tasks: [job], start: false, onError: fail });
    const jobs = q.task(job);
    return {
      enqueue: (page) => jobs.beginMany(page.map((input) => ({ input }))),
      start: () => q.start(),
      close: () => q.close(),
    };
  },
  async 'Quorate’s events'(ran: Work): Promise<Queue> {
    const q = await quorate<{ job: number }>({
      db: pool,
      events: { job: ({ payload }) => ran(payload) },
      start: false,
      onError: fail,
    });
    return {
      enqueue: (page) =>
        q.db.transaction((tx) =>
          q.outbox.publish(
            tx,
            page.map((payload) => ({ topic: 'job' as const, payload })),
          ),
        ),
      start: () => q.start(),
      close: () => q.close(),
    };
  },
  async BullMQ(ran: Work): Promise<Queue> {
    const bull = load('bullmq') as BullModule;
    const { hostname: host, port } = new URL(redisUrl);
    const connection = { host, port: Number(port) };
    const queue = new bull.Queue('backlog', { connection });
    const worker = new bull.Worker('backlog', ({ data }) => ran(data), {
      connection,
      concurrency: slots,
      autorun: false,
    });
    if (limit !== undefined) await queue.setGlobalConcurrency(limit.concurrency);
    return {
      enqueue: (page) => queue.addBulk(page.map((data) => ({ name: 'job', data }))),
      start: () => Promise.resolve(void worker.run().catch(fail)),
      close: () => worker.close().then(() => queue.close()),
    };
  },
  'graphile-worker': (ran: Work): Promise<Queue> => graphileWorker(ran, {}),
  'graphile-worker with batches': (ran: Work): Promise<Queue> =>
    graphileWorker(ran, { localQueue: { size: PAGE }, completeJobBatchDelay: 0, failJobBatchDelay: 0 }),
};

/** The argument of this script. */
export interface BacklogSetup {
  readonly library: keyof typeof QUEUES;
  readonly url: string;
  readonly redisUrl: string;
  /** The manifest beside the installed peers. */
  readonly peers: string;
  /** The most jobs at a time, and the time that each takes. Without it, the jobs do nothing. */
  readonly limit: { readonly concurrency: number; readonly workMs: number } | undefined;
}

/** Jobs a second, and the bytes for each job that reached V8's old generation while the backlog ran. */
export type BacklogRates = Readonly<Record<'enqueued' | 'run' | 'promoted', number>>;

const { library, url, redisUrl, peers, limit } = JSON.parse(process.argv[2] ?? '') as BacklogSetup;
const slots = limit?.concurrency ?? CONCURRENCY;
const pool = new Pool({ connectionString: url })
  .on('error', fail)
  .on('connect', (client) => client.on('error', fail));
const load = createRequire(peers);

function fail(error: unknown): never {
  console.error(`${library} failed:`, error);
  process.exit(1);
}

async function graphileWorker(ran: Work, tuning: object): Promise<Queue> {
  const { Logger, run, runMigrations } = load('graphile-worker') as GraphileModule;
  const common = { pgPool: pool, logger: new Logger(() => () => undefined), noHandleSignals: true };
  const preset = { worker: { concurrentJobs: slots, ...tuning } };
  await runMigrations(common);
  let runner: { stop: Call } | undefined;
  return {
    enqueue: (page) => pool.query(ADD_JOBS, [page]),
    start: async () => (runner = await run({ ...common, preset, crontab: '', taskList: { job: ran } })),
    close: async () => runner?.stop(),
  };
}

async function measure(count: number): Promise<BacklogRates> {
  const [seen, allSeen] = [new Set<number>(), deferred<number>()];
  let [calls, running, mostRunning] = [0, 0, 0];
  const queue = await QUEUES[library]((n) => {
    calls++;
    if (seen.add(n).size === count) allSeen.resolve(now());
    if (limit === undefined) return undefined;
    mostRunning = Math.max(mostRunning, ++running);
    return sleep(systemRuntime, limit.workMs).finally(() => running--);
  });
  const beganAt = now();
  for (let first = 0; first < count; first += PAGE)
    await queue.enqueue(Array.from({ length: PAGE }, (_, at) => first + at));
  const enqueuedAt = now();
  const collector = new GCProfiler();
  collector.start();
  await queue.start();
  const ranAt = await allSeen.promise;
  const promoted = promotedBytes(collector.stop()) / count;
  await queue.close();
  assert.equal(calls, count);
  assert.ok(mostRunning <= slots);
  return {
    enqueued: (1_000 * count) / (enqueuedAt - beganAt),
    run: (1_000 * count) / (ranAt - enqueuedAt),
    promoted,
  };
}

/** The growth of the old generation during the collections of the young one. */
function promotedBytes({ statistics }: GCProfilerResult): number {
  const old = ({ heapSpaceStatistics }: (typeof statistics)[number]['afterGC']): number =>
    heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space')?.spaceUsedSize ?? 0;
  return statistics
    .filter(({ gcType }) => gcType === 'Scavenge')
    .reduce((sum, { beforeGC, afterGC }) => sum + old(afterGC) - old(beforeGC), 0);
}

process.on('message', (count: number) => {
  measure(count).then((rates) => process.send?.(rates), fail);
});
process.on('disconnect', () => process.exit());
process.send?.('ready');
