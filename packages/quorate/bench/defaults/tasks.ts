/** The time that news of a task takes between two processes, beside that of an event. */
import { sleep, systemRuntime } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import { ask, endScripts, median, quantile, readable, reportTable, runScript } from '@quorate/testing/bench';
import type { TaskCommand, TaskSetup } from './task-service.js';

const LIBRARIES = ['Quorate', 'DBOS', 'BullMQ'] as const;
const MEAN_PAUSE_MS = 100;

/** What the benchmark supplies. */
export interface TaskStage {
  readonly samples: number;
  readonly peers: string;
  readonly profile: string | undefined;
  /** Creates a database, and returns its address. */
  readonly database: (name: string) => Promise<string>;
  /** Publishes an event in one process, and returns the milliseconds until it has reached its handler in another. */
  readonly event: () => Promise<number>;
}

/** The libraries take turns, one task at a time. It ends all processes of the benchmark. */
export async function measureTasks({ samples, peers, profile, database, event }: TaskStage): Promise<void> {
  await using redis = await isolated('redis', { settings: { appendonly: 'yes' } });
  const start = async (setup: TaskSetup): Promise<(command: TaskCommand, id?: string) => Promise<number>> => {
    const child = runScript(new URL('task-service.ts', import.meta.url), setup, profile);
    await ask(child, undefined);
    return (...command) => ask(child, command);
  };
  const pairs = [];
  for (const library of LIBRARIES) {
    const setup = { library, url: await database(`tasks of ${library}`), redisUrl: redis.url, peers };
    const worker = await start({ ...setup, isWorker: true });
    const web = await start({ ...setup, isWorker: false });
    pairs.push({ library, worker, web, results: [] as number[], cancels: [] as number[] });
  }

  const pause = (): Promise<void> => sleep(systemRuntime, MEAN_PAUSE_MS * (0.5 + systemRuntime.random()));
  const warmUp = Math.ceil(samples / 5);
  const events: number[] = [];
  for (let sample = 0; sample < warmUp + samples; sample++) {
    events.push(await pause().then(event));
    for (const { worker, web, results, cancels } of pairs) {
      const id = `endless-${sample}`;
      results.push(await pause().then(() => web('echo', `echo-${sample}`)));
      await web('begin', id);
      await worker('begun').then(pause);
      const cancelledAt = await web('cancel', id);
      cancels.push((await worker('aborted')) - cancelledAt);
    }
  }
  await endScripts();

  const eventMs = median(events.slice(warmUp));
  const cellsOf = (times: readonly number[]): Record<string, string> => ({
    'p50 ms': readable(median(times.slice(warmUp))),
    'p90 ms': readable(quantile(times.slice(warmUp), 0.9)),
    'relative to an event': (median(times.slice(warmUp)) / eventMs).toFixed(1),
  });
  for (const [title, times] of [
    ['Between two processes: from the begin of an empty task to its result', 'results'],
    ['Between two processes: from a cancel to the abort of the task’s signal', 'cancels'],
  ] as const) {
    const rows = pairs.map((pair) => [pair.library, cellsOf(pair[times])] as const);
    reportTable(title, { ...Object.fromEntries(rows), 'an event of Quorate': cellsOf(events) });
  }
}
