// @tier slow
// Drains whose code awaits other work, and drains of several instances that share a limit.
import { PGlite } from '@electric-sql/pglite';
import { deferred, RetryAfterError } from '@quorate/runtime';
import { defineSaga, defineTask, quorate, type QuorateOptions } from 'quorate';
import { testQuorate } from 'quorate/testing';
import { describe, expect, it } from 'vitest';
import { KINDS, openDatabase } from '../fuzz/databases.js';
import { drainProgram, drainTrial } from '../fuzz/drain-trial.js';

const NEVER = '0 0 29 2 *';

it.each([1, 2, 3, 4])('drains the random program %i in testQuorate', { timeout: 120_000 }, async (seed) => {
  await drainTrial('testQuorate', seed);
});

describe.each(KINDS)('on %s', { timeout: 120_000 }, (kind) => {
  it('runs the work that a job and a handler await', async () => {
    await using database = await openDatabase(kind);
    const open = (options: Omit<QuorateOptions, 'db'>) =>
      quorate({ ...options, ...database.options, start: false });
    const awaiting = (code: 'job' | 'handler') => ({
      code,
      causes: [{ code: 'answer' as const, isAwaited: true }],
    });
    await drainProgram(open, [awaiting('job'), awaiting('handler')], { timeoutMs: 600_000 });
  });

  it('runs awaited work after its retry or its sleep', async () => {
    await using database = await openDatabase(kind);
    let attempts = 0;
    const results: unknown[] = [];
    const flaky = defineTask('flaky', () =>
      attempts++ === 0 ? Promise.reject(new RetryAfterError(100)) : 'done',
    );
    const nap = defineSaga('nap', (s) => s.sleep('nap', 100));
    async function run() {
      results.push(await q.task(flaky).result((await q.task(flaky).begin({ input: undefined })).id));
      results.push(
        (await q.coordinator.wait((await q.coordinator.begin(nap, { input: undefined })).id)).status,
      );
    }
    await using q = await quorate({
      ...database.options,
      start: false,
      tasks: [flaky],
      sagas: [nap],
      jobs: { patient: { cron: NEVER, run } },
      onError() {},
    });
    await q.jobs.runNow('patient');
    await q.drain();
    expect(results).toEqual(['done', 'completed']);
  });
});

it('runs a batch that a task awaits on PGlite', { timeout: 120_000 }, async () => {
  const page = defineTask('page', (n: number) => n);
  const book = defineTask('book', async (): Promise<number[]> => {
    const pages = await q.task(page).beginMany([1, 2, 3].map((input) => ({ input })));
    return Promise.all(pages.map(({ id }) => q.task(page).result(id)));
  });
  await using db = new PGlite();
  await using q = await testQuorate({ db, tasks: [page, book] });
  const { id } = await q.task(book).begin({ input: undefined });
  await q.drain();
  expect(await q.task(book).result(id)).toEqual([1, 2, 3]);
});

it('leaves no waiter behind when the drain of a relay returns', { timeout: 120_000 }, async () => {
  await using database = await openDatabase('postgres');
  const [begun, release] = [deferred(), deferred()];
  const concurrency = { limit: 1, name: 'shared' };
  const hold = () => (begun.resolve(), release.promise);
  const open = (options: Omit<QuorateOptions, 'db'>) =>
    quorate({ ...options, ...database.options, start: false });
  await using first = await open({ tasks: [defineTask('hold', hold, { concurrency })] });
  await using second = await open({ events: { mail: { handle() {}, concurrency } } });
  await first.task(defineTask('hold', hold, { concurrency })).begin({ input: undefined });
  const draining = first.drain();
  await begun.promise;
  await second.db.transaction((tx) => second.outbox.publish(tx, { topic: 'mail', payload: 1 }));
  await second.drain();
  const { rows } = await second.db.query<{ state: string }>('select state::text from shop.quorate_limit');
  release.resolve();
  await draining;
  expect(rows.map(({ state }) => JSON.parse(state))).toMatchObject([
    { holders: [{ count: 1 }], waiters: [] },
  ]);
});
