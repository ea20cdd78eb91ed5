/** The rates at which a backlog of tasks is enqueued and run, beside events and other job queues. */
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

const WITH_LIMIT = ['Quorate’s tasks', 'BullMQ', 'graphile-worker'] as const;
const LIMIT = { concurrency: 10, workMs: 20 };

type Stage = Omit<TaskStage, 'samples' | 'event'>;
type Size = Readonly<Record<'rounds' | 'count', number>>;
/** The rates of one library in each round. */
type Rounds = Readonly<{ library: string } & Record<keyof BacklogRates, number[]>>;

/** Measures empty jobs with default options. It ends all processes of the benchmark. */
export async function measureBacklogs(stage: Stage, { rounds, count }: Size): Promise<void> {
  const empty = await takeTurns(stage, { rounds, count });
  report('Enqueueing empty jobs, 500 in a call', empty, 'enqueued');
  report(`A backlog of ${count.toLocaleString('en')} empty jobs`, empty, 'run');
}

/** The same for short jobs under a small limit. */
export async function measureLimit(stage: Stage, size: Size): Promise<void> {
  const limited = await takeTurns(stage, size, LIMIT);
  report(`Jobs of ${LIMIT.workMs} ms, ${LIMIT.concurrency} at a time`, limited, 'run');
}

/** The libraries take turns, a backlog each. An extra round at the start warms them up. */
async function takeTurns(
  { peers, profile, database }: Stage,
  { rounds, count }: Size,
  limit?: BacklogSetup['limit'],
): Promise<Rounds[]> {
  await using redis = await isolated('redis', { settings: { appendonly: 'yes' } });
  const all = [];
  for (const library of limit === undefined ? LIBRARIES : WITH_LIMIT) {
    const setup: BacklogSetup = {
      library,
      url: await database(`${limit === undefined ? 'backlog' : 'limit'} of ${library}`),
      redisUrl: redis.url,
      peers,
      limit,
    };
    const child = runScript(new URL('backlog-service.ts', import.meta.url), setup, profile);
    await ask(child, undefined);
    all.push({ library, child, enqueued: [] as number[], run: [] as number[], promoted: [] as number[] });
  }
  for (let round = 0; round <= rounds; round++)
    for (const one of all) {
      const rates: BacklogRates = await ask(one.child, count);
      if (round > 0) for (const what of ['enqueued', 'run', 'promoted'] as const) one[what].push(rates[what]);
    }
  await endScripts();
  return all;
}

function report(title: string, all: readonly Rounds[], what: 'enqueued' | 'run'): void {
  const [tasks] = all;
  const rows = all.map((one) => {
    const cells = {
      'per second': readable(median(one[what])),
      'Quorate ÷ this': ratio(tasks?.[what] ?? [], one[what]).toFixed(2),
      ...(what === 'run' && { 'promoted bytes a job': median(one.promoted).toFixed(0) }),
    };
    return [one.library, cells] as const;
  });
  reportTable(title, Object.fromEntries(rows));
}
