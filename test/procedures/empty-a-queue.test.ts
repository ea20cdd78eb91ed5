// @tier night
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { defineTask } from 'quorate';
import { expect, it, onTestFinished } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { TOMORROW_MS, traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/task-queues.md#empty-a-queue');

it.each(['lives', 'dies'])('none of the backlog starts, and a worker %s meanwhile', async (fate) => {
  const url = await database();
  const ledger = await ledgerIn(url);
  const started: number[] = [];
  const define = (work: () => unknown) =>
    defineTask(
      'thumbnail',
      async (n: number) => {
        started.push(n);
        await work();
      },
      { localConcurrency: 2, onCompleted: (tx, { input: n }) => ledger.record(tx, { key: String(n), n }) },
    );
  let isSlow = true;
  const thumbnail = define(() => isSlow && sleep(systemRuntime, 1_000));
  const released = deferred();
  const first = await replica(url, { tasks: [define(() => released.promise)] });
  onTestFinished(() => released.resolve());
  const { q } = await replica(url, { tasks: [thumbnail], start: false });
  const tasks = q.task(thumbnail);
  const isForTomorrow = (n: number) => n % 10 === 9;
  const requests = traffic((n) =>
    tasks.begin({ id: `photo-${n}`, input: n, ...(isForTomorrow(n) && { delayMs: TOMORROW_MS }) }),
  );
  await until('the first worker is busy', () => started.length === 2);
  const abandoned = fate === 'dies' ? [...started] : [];
  await replica(url, { tasks: [thumbnail] });
  await requests.more(40);
  const run = (part: string, replace = {}) => page.run(part, { replace, env: { DATABASE_URL: url } });
  const json = async (part: string, more = '') =>
    JSON.parse(await run(part, { thumbnail: `thumbnail --json ${more}` }));

  await run('task pause');
  if (fate === 'dies') await first.die();
  else released.resolve();
  await until('the running tasks', async () => !(await run('--status running')).includes('photo-'));
  const [startedBefore, backlog] = [[...started], [...requests.accepted]];
  // Somebody else cancels a task of the backlog.
  await tasks.cancel('photo-39');
  const idsOf = (numbers: number[]) => numbers.map((n) => `photo-${n}`).sort();
  // Mishap: both commands run again.
  let removed = 0;
  for (let round = 0; round < 2; round++) {
    expect(Object.keys(await json('task cancel')).sort()).toEqual(idsOf(abandoned));
    await requests.more(3);
    removed += Number((await json('task clear')).removed);
  }
  const waiting = await json('--status waiting', '--limit 100000');
  expect(idsOf(backlog).flatMap((id) => waiting[id] ?? [])).toMatchObject(
    abandoned.map(() => ({ cancelRequested: true })),
  );
  await requests.more(5);
  isSlow = false;
  await run('task resume');
  await requests.more();

  await requests.stop();
  const delayed = await tasks.count({ waitsFor: 'time' });
  await until(
    'the last tasks',
    async () => (await tasks.count({ status: ['waiting', 'running'] })) === delayed,
  );
  expect(started.filter((n) => backlog.includes(n))).toEqual(startedBefore);
  expect(started.filter(isForTomorrow)).toEqual([]);
  const cancelled = await tasks.list({ status: 'cancelled' });
  expect(cancelled.map(({ id }) => id).sort()).toEqual(idsOf([...abandoned, 39]));
  expect(removed).toBeGreaterThan(20);
  expect(started.length + removed + delayed + 1).toBe(requests.accepted.length);
  await ledger.expectClean(started.filter((n) => !abandoned.includes(n)));
  expect(requests.failed).toEqual([]);
});
