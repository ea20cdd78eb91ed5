// The work throws inside `await using`, and its clean-up fails too.
import { DatabaseSync } from 'node:sqlite';
import { BranchRefused, defineSaga, defineTask, NonRetryableError, RetryAfterError } from 'quorate';
import { BatchItemError, listDead, SkipTickError } from 'quorate/outbox';
import { sqliteDatabase } from 'quorate/sql/sqlite';
import { testQuorate } from 'quorate/testing';
import { expect, it } from 'vitest';

const HOUR_MS = 3_600_000;
const BOTH = /the card was declined.*the socket is closed/;

async function failTwice(error: unknown): Promise<never> {
  await using _ = { [Symbol.asyncDispose]: () => Promise.reject(new Error('the socket is closed')) };
  throw error;
}

const declined = () => new NonRetryableError('the card was declined');
const base = () => ({ db: new DatabaseSync(':memory:'), onError: () => undefined });

/** Starts one piece of each kind of work. Each throws `error` at its first attempt, and succeeds at a later one. */
async function startAll(error: () => unknown) {
  const attempts = { task: 0, step: 0, event: 0, job: 0 };
  const run = (kind: keyof typeof attempts) => async () =>
    ++attempts[kind] === 1 ? failTwice(error()) : undefined;
  const task = defineTask('charge', run('task'), { maxAttempts: 2 });
  const saga = defineSaga('order', (s) => s.step('charge', { run: run('step') }));
  const q = await testQuorate({
    ...base(),
    tasks: [task],
    sagas: [saga],
    events: { placed: run('event') },
    jobs: { report: { everyMs: 10_000 * HOUR_MS, maxAttempts: 2, run: run('job') } },
  });
  await q.task(task).begin({ id: 'task', input: undefined });
  await q.coordinator.begin(saga, { id: 'saga', input: undefined });
  await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'placed', payload: 1 }));
  await q.jobs.runNow('report');
  await q.drain();
  return { q, task, attempts };
}

const each = (count: number) => ({ task: count, step: count, event: count, job: count });

it('a NonRetryableError ends the work, and both errors are stored', async () => {
  const { q, task, attempts } = await startAll(declined);
  await using _ = q;
  await q.advance(HOUR_MS);
  expect(attempts).toEqual(each(1));
  expect(await q.task(task).read('task')).toMatchObject({
    status: 'failed',
    error: expect.stringMatching(BOTH),
  });
  for (const stored of [
    await q.coordinator.status('saga'),
    await listDead(q.db),
    await q.jobs.runs('report'),
  ])
    expect(JSON.stringify(stored)).toMatch(BOTH);
});

it('a RetryAfterError chooses the time of the next attempt', async () => {
  const { q, attempts } = await startAll(() => new RetryAfterError(HOUR_MS));
  await using _ = q;
  await q.advance(HOUR_MS - 1_000);
  expect(attempts).toEqual(each(1));
  await q.advance(2_000);
  expect(attempts).toEqual(each(2));
});

it('a BranchRefused counts as a failure, because the step may have left something behind', async () => {
  const { q, attempts } = await startAll(() => new BranchRefused('the card was declined'));
  await using _ = q;
  await q.advance(HOUR_MS);
  expect(attempts.step).toBe(2);
});

it('a SkipTickError skips the tick', async () => {
  const { q, attempts } = await startAll(() => new SkipTickError('a holiday'));
  await using _ = q;
  await q.advance(HOUR_MS);
  expect(attempts.job).toBe(1);
});

it('a BatchItemError names its message', async () => {
  const batches: unknown[][] = [];
  async function handleBatch(messages) {
    batches.push(messages.map(({ payload }) => payload));
    const bad = messages.find(({ payload }) => payload === 1);
    if (bad !== undefined) await failTwice(new BatchItemError(bad, declined()));
  }
  await using q = await testQuorate({ ...base(), events: { placed: { handleBatch } } });
  await q.db.transaction(async (tx) => {
    for (const payload of [1, 2, 3, 4]) await q.outbox.publish(tx, { topic: 'placed', key: 'a', payload });
  });
  await q.advance(HOUR_MS);
  expect(batches.slice(0, 2)).toEqual([[1, 2, 3, 4], [1]]);
  expect(await listDead(q.db)).toMatchObject([{ payload: 1, attempts: 1 }]);
});

it('a transaction runs again after a deadlock', async () => {
  const deadlock = Object.assign(new Error('deadlock detected'), { code: '40P01' });
  const db = sqliteDatabase(new DatabaseSync(':memory:'));
  let attempts = 0;
  await db.transaction(async () => (++attempts === 1 ? failTwice(deadlock) : undefined));
  expect(attempts).toBe(2);
});
