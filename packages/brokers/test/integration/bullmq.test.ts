// @tier slow
import { bullmqPublisher } from '@quorate/brokers/bullmq';
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox';
import { deferred } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase, service } from '@quorate/testing';
import { Queue, Worker } from 'bullmq';
import pg from 'pg';
import { expect, it } from 'vitest';

it('adds a job of BullMQ if and only if the transaction committed, and once however often it is published', async () => {
  const { hostname: host, port } = new URL(await service('redis'));
  const connection = { host, port: Number(port), maxRetriesPerRequest: null };
  const queue = new Queue(`mails-${process.pid}`, { connection });
  const database = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: database.url }).on('error', () => {});
  const db = pgDatabase(pool);
  await migrate(db, outboxSchema);

  const outbox = createOutbox();
  const undone = db.transaction(async (tx) => {
    await outbox.publish(tx, { topic: 'mail', payload: 'undone' });
    throw new Error('rolled back');
  });
  await expect(undone).rejects.toThrow('rolled back');
  // BullMQ itself refuses ids like these.
  for (const id of ['order:7', '42'])
    await db.transaction((tx) => outbox.publish(tx, { topic: 'mail', key: 'a', payload: { id }, id }));

  const publish = bullmqPublisher(queue, { job: () => ({ attempts: 3 }) });
  const relay = createRelay({
    db,
    async publish(messages, signal) {
      await publish(messages, signal); // its answer was lost
      return publish(messages, signal);
    },
  });
  await relay.start();
  const jobs: unknown[] = [];
  const both = deferred();
  const worker = new Worker(
    queue.name,
    (job) => {
      jobs.push([job.name, job.data, job.opts.attempts]);
      if (jobs.length === 2) both.resolve();
      return Promise.resolve();
    },
    { connection },
  );
  await both.promise;
  await relay.close();
  expect(jobs).toEqual([
    ['mail', { id: 'order:7' }, 3],
    ['mail', { id: '42' }, 3],
  ]);
  await worker.close();
  expect(await queue.getJobCounts('waiting', 'active', 'delayed', 'completed')).toEqual({
    waiting: 0,
    active: 0,
    delayed: 0,
    completed: 2,
  });
  await queue.obliterate({ force: true });
  await queue.close();
  await pool.end();
  await database.drop();
});
