// Job queues on PostgreSQL, each tuned for throughput.
import { loadPeers } from '@quorate/testing/bench';
import type * as Bullmq from 'bullmq';
import { BATCH, type Contender, PAYLOAD, url } from './stage.js';

const VERSIONS = { 'pg-boss': '12.45.0', 'graphile-worker': '0.18.1', bullmq: '6.9.14', pg: '8.23.1' };

type Call<R = unknown> = (...args: unknown[]) => Promise<R>;
type Boss = Record<'start' | 'createQueue' | 'insert' | 'work' | 'offWork' | 'stop', Call>;
interface Graphile {
  Logger: new (factory: () => () => void) => unknown;
  makeWorkerUtils: Call<Record<'migrate' | 'addJobs' | 'release', Call>>;
  run: Call<{ stop: Call }>;
}

/** The peers by name. */
export async function openPeers(): Promise<AsyncDisposable & { readonly all: Record<string, Contender> }> {
  const load = loadPeers(VERSIONS);
  const connectionString = url;

  const { PgBoss } = load('pg-boss') as { PgBoss: new (options: object) => Boss };
  const boss = new PgBoss({ connectionString, useListenNotify: true });
  await boss.start();
  await boss.createQueue('bench', { policy: 'key_strict_fifo', notify: true });

  const graphile = load('graphile-worker') as Graphile;
  const logger = new graphile.Logger(() => () => {});
  const utils = await graphile.makeWorkerUtils({ connectionString, logger });
  await utils.migrate();

  const { Queue, Worker, createPostgresBackend } = load('bullmq') as typeof Bullmq;
  const connection = { connectionString, migrate: true };
  const queue = new Queue('bench', { connection }, createPostgresBackend);
  await queue.waitUntilReady();

  return {
    all: {
      'pg-boss 12, key_strict_fifo': {
        send: (keys) =>
          boss.insert(
            'bench',
            keys.map((singletonKey) => ({ singletonKey, data: PAYLOAD })),
          ),
        async consume(handled) {
          const options = {
            batchSize: BATCH,
            burstWhenBatchFull: true,
            pollingIntervalSeconds: 0.5,
            notifyPollingIntervalSeconds: 0.5,
          };
          await boss.work('bench', options, (jobs: unknown[]) => jobs.forEach(handled));
          return () => boss.offWork('bench');
        },
      },
      'graphile-worker 0.18, no order': {
        send: (keys) => utils.addJobs(keys.map(() => ({ identifier: 'bench', payload: PAYLOAD }))),
        async consume(handled) {
          const worker = {
            connectionString,
            concurrentJobs: 24,
            localQueue: { size: BATCH },
            completeJobBatchDelay: 0,
            failJobBatchDelay: 0,
          };
          const runner = await graphile.run({
            preset: { worker },
            logger,
            noHandleSignals: true,
            taskList: { bench: handled },
          });
          return () => runner.stop();
        },
      },
      'BullMQ 6 on PostgreSQL, no order': {
        send: (keys) => queue.addBulk(keys.map((name) => ({ name, data: PAYLOAD }))),
        async consume(handled) {
          const worker = new Worker(
            'bench',
            () => Promise.resolve().then(handled),
            { connection, concurrency: 100 },
            createPostgresBackend,
          );
          await worker.waitUntilReady();
          return () => worker.close();
        },
      },
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([boss.stop(), utils.release(), queue.close()]);
    },
  };
}
