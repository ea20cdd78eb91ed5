// @tier night
import { sleep, systemRuntime } from '@quorate/runtime';
import { defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/task-queues.md#empty-a-queue');

it('each task is removed or runs, and none of the backlog starts', async () => {
  const url = await database();
  const ledger = await ledgerIn(url);
  const started: number[] = [];
  let isSlow = true;
  const thumbnail = defineTask(
    'thumbnail',
    async (n: number) => {
      started.push(n);
      if (isSlow) await sleep(systemRuntime, 1_000);
    },
    { localConcurrency: 2, onCompleted: (tx, { input: n }) => ledger.record(tx, { key: String(n), n }) },
  );
  const { q } = await replica(url, { tasks: [thumbnail] });
  const requests = traffic((input) => q.task(thumbnail).begin({ id: `photo-${input}`, input }));
  await requests.more(40);
  const run = (part: string, replace = {}) => page.run(part, { replace, env: { DATABASE_URL: url } });

  await run('task pause');
  await until('the running tasks', async () => !(await run('--status running')).includes('photo-'));
  const [startedBefore, backlog] = [[...started], [...requests.accepted]];
  const clear = async () =>
    Number(JSON.parse(await run('task clear', { thumbnail: 'thumbnail --json' })).removed);
  let removed = await clear();
  // Mishap: the command runs again.
  await requests.more(3);
  removed += await clear();
  const waiting = await run('--status waiting');
  expect(backlog.filter((n) => new RegExp(`photo-${n}\\b`).test(waiting))).toEqual([]);
  await requests.more(5);
  isSlow = false;
  await run('task resume');
  await requests.more();

  await requests.stop();
  await until(
    'the last tasks',
    async () => (await q.task(thumbnail).count({ status: ['waiting', 'running'] })) === 0,
  );
  expect(started.filter((n) => backlog.includes(n))).toEqual(startedBefore);
  expect(removed).toBeGreaterThan(20);
  expect(started.length + removed).toBe(requests.accepted.length);
  await ledger.expectClean(started);
  expect(requests.failed).toEqual([]);
});
