/** The rates at which a backlog of empty tasks is enqueued and run, beside events and other job queues. */
import { isolated } from '@quorate/testing';
import { ask, endScripts, median, ratio, readable, reportTable, runScript } from '@quorate/testing/bench';
import type { BacklogRates, BacklogSetup } from './backlog-service.js';
import type { TaskStage } from './tasks.js';

const LIBRARIES = [
  'Quorate’s tasks',
  'Quorate’s events',
  'BullMQ',
  'graphile-worker',
  'graphile-worker with batches',
] as const;

/** The libraries take turns, a backlog each. An extra round at the start warms them up. It ends all processes of the benchmark. */
export async function measureBacklogs(
  { peers, node, profile, database }: Omit<TaskStage, 'samples' | 'event'>,
  { rounds, count }: { readonly rounds: number; readonly count: number },
): Promise<void> {
  await using redis = await isolated('redis', { settings: { appendonly: 'yes' } });
  const all = [];
  for (const library of LIBRARIES) {
    const setup: BacklogSetup = {
      library,
      url: await database(`backlog of ${library}`),
      redisUrl: redis.url,
      peers,
    };
    const child = runScript(new URL('backlog-service.ts', import.meta.url), setup, profile, node);
    await ask(child, undefined);
    all.push({ library, child, enqueued: [] as number[], run: [] as number[] });
  }
  for (let round = 0; round <= rounds; round++)
    for (const one of all) {
      const rates: BacklogRates = await ask(one.child, count);
      if (round > 0) for (const what of ['enqueued', 'run'] as const) one[what].push(rates[what]);
    }
  await endScripts();

  const [tasks] = all;
  for (const [title, what] of [
    ['Enqueueing empty jobs, 500 in a call', 'enqueued'],
    [`A backlog of ${count.toLocaleString('en')} empty jobs`, 'run'],
  ] as const) {
    const rows = all.map((one) => {
      const cells = {
        'per second': readable(median(one[what])),
        'the tasks’ rate over this': ratio(tasks?.[what] ?? [], one[what]).toFixed(2),
      };
      return [one.library, cells] as const;
    });
    reportTable(title, Object.fromEntries(rows));
  }
}
