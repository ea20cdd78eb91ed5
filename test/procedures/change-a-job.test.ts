// @tier night
import { expect, it } from 'vitest';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { until } from './harness/traffic.js';

const schedule = procedure('docs/outbox/jobs.md#change-a-schedule');
const rename = procedure('docs/outbox/jobs.md#rename-a-job');

/** Two processes with one job. Its ticks are the traffic, and none is skipped on a busy machine. */
async function fleetOf(firstName: string, firstEveryMs: number) {
  const url = await database();
  const runs: { name: string; at: number }[] = [];
  const start = (name: string, everyMs: number) => {
    const run = (_signal: unknown, _lease: unknown, tick) => void runs.push({ name, at: tick.at });
    return replica(url, { jobs: { [name]: { everyMs, missed: 'all', run } } });
  };
  const fleet = [await start(firstName, firstEveryMs), await start(firstName, firstEveryMs)];
  return {
    runs,
    env: { DATABASE_URL: url },
    doubled: () => runs.filter(({ at }, index) => runs.findIndex((one) => one.at === at) !== index),
    ticks: async (count = 2): Promise<void> => {
      const goal = runs.length + count;
      await until(`${count} more ticks`, () => runs.length >= goal);
    },
    replace: async (at: number, name: string, everyMs: number, end = 'stop'): Promise<void> => {
      await fleet[at][end]();
      fleet[at] = await start(name, everyMs);
    },
  };
}

it('the ticks that two schedules share run once each', async () => {
  const { runs, env, doubled, ticks, replace } = await fleetOf('invoices', 2_000);
  await ticks();
  // Mishap: the first deployment is rolled back half-way.
  for (const [at, everyMs] of [
    [0, 1_000],
    [0, 2_000],
    [0, 1_000],
    [1, 1_000],
  ] as const) {
    await replace(at, 'invoices', everyMs);
    await ticks();
  }
  expect(await schedule.run('job list', { env })).toMatch(/^invoices\b.*1000/m);

  expect(doubled()).toEqual([]);
  const shared = runs.map(({ at }) => at).filter((at) => at % 2_000 === 0);
  expect(shared).toEqual(shared.map((_, index) => Number(shared[0]) + 2_000 * index));
});

it('no tick runs under both names of a job', async () => {
  const { runs, env, doubled, ticks, replace } = await fleetOf('invoices', 1_000);
  const run = (command: string) => rename.run(command, { env });
  async function deploy(name: string): Promise<void> {
    await replace(0, name, 1_000);
    await ticks();
    await replace(1, name, 1_000, name === 'billing' ? 'die' : 'stop');
    await ticks();
  }
  await ticks();

  // Mishap: the deployment is rolled back half-way.
  await run('pause --name invoices');
  await replace(0, 'billing', 1_000);
  await ticks();
  await run('pause --name billing');
  await replace(0, 'invoices', 1_000);
  await run('resume --name invoices');
  await ticks();
  await rename.run('job remove', { env, replace: { invoices: 'billing' } });

  await run('pause --name invoices');
  await deploy('billing');
  expect(await run('job runs')).toContain('succeeded');
  await run('job remove');

  // The way back after the removal.
  await run('pause --name billing');
  await deploy('invoices');

  expect(doubled()).toEqual([]);
  const turns = runs
    .toSorted((a, b) => a.at - b.at)
    .filter(({ name }, at, all) => name !== all[at - 1]?.name);
  expect(turns.map(({ name }) => name)).toEqual(['invoices', 'billing', 'invoices', 'billing', 'invoices']);
});

it('a process that still has a removed name brings it back without its pause', async () => {
  const { env, ticks } = await fleetOf('invoices', 1_000);
  await rename.run('pause --name invoices', { env });
  await rename.run('job remove', { env });
  await ticks();
});
