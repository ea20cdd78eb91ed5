// @tier night
import { declareTask, defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { moduleWith } from './harness/definitions.js';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { TOMORROW_MS, traffic, until } from './harness/traffic.js';

const page = procedure('docs/quorate/web-and-workers.md#raise-a-tasks-version');

it('each task runs once, in order, and understands its input', async () => {
  const url = await database();
  const ledger = await ledgerIn(url);
  const limit = { perKey: 1, key: ({ key }) => key };
  const [euros, cents] = [1, 2].map((version) => declareTask('charge', { version, limit }));
  const inputs = new Map([euros, cents].map((one, at) => [one, at === 0 ? { euros: 5 } : { cents: 500 }]));
  const amounts = new Set<number>();
  const ticks: string[] = [];
  const define = (declared, centsOf: (input: unknown) => number) =>
    defineTask(
      declared,
      (input) => {
        amounts.add(centsOf(input));
        if (input.key === 'plan') ticks.push(`${declared.version} ${'euros' in input ? 'old' : 'new'}`);
      },
      { onCompleted: (tx, { input }) => input.key === 'plan' || ledger.record(tx, input) },
    );
  const v1 = define(euros, (input) => input.euros * 100);
  const v2 = define(cents, (input) => input.cents ?? input.euros * 100);

  const start = (...tasks: object[]) => replica(url, { tasks, schedules: true });
  const workers = [await start(v1), await start(v1)];
  const { q } = await replica(url, { start: false, schedules: true });
  let declared = euros;
  const schedule = () =>
    q.schedules.set('plan', {
      everyMs: 1_000,
      task: declared,
      input: { key: 'plan', ...inputs.get(declared) },
    });
  const requests = traffic(
    (n) => q.task(declared).begin({ input: { key: `account-${n % 4}`, n, ...inputs.get(declared) } }),
    { everyMs: 80 },
  );
  async function deploy(...tasks: object[]): Promise<void> {
    for (const at of [0, 1]) {
      await (at === 0 && tasks.length === 2 ? workers[at].die() : workers[at].stop());
      workers[at] = await start(...tasks);
      await requests.more(5);
    }
  }
  async function untilUnused(kept: object): Promise<void> {
    const use = { replace: { 'dist/tasks.js': await moduleWith(kept) }, env: { DATABASE_URL: url } };
    await until('the check', async () => (await page.attempt('saga check', use)).code === 0);
  }
  const untilTick = (kind: string) => until(kind, () => ticks.at(-1) === kind);
  async function raise(): Promise<void> {
    await deploy(v1, v2);
    // A schedule gives the old input to the new version.
    await untilTick('2 old');
    declared = cents;
    await schedule();
    await untilTick('2 new');
  }
  await schedule();
  await untilTick('1 old');
  await raise();

  // Mishap: the deployment is taken back after step 3.
  declared = euros;
  await q.schedules.pause('plan');
  await requests.more(2);
  await untilUnused(v1);
  await deploy(v1);
  await schedule();
  await q.schedules.resume('plan');
  await untilTick('1 old');

  const input = { key: 'account-for-tomorrow', n: -1, euros: 5 };
  const { id: delayed } = await q.task(euros).begin({ input, delayMs: TOMORROW_MS });
  await raise();
  // A task for tomorrow keeps the old version in use, until it is cancelled.
  const use = { replace: { 'dist/tasks.js': await moduleWith(v2) }, env: { DATABASE_URL: url } };
  expect((await page.attempt('saga check', use)).text).toContain(delayed);
  await q.task(euros).cancel(delayed);
  await untilUnused(v2);
  await deploy(v2);

  await requests.stop();
  await ledger.expectClean(requests.accepted);
  expect([[...amounts], requests.failed]).toEqual([[500], []]);
});
