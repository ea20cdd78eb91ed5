// @tier night
import { defineSaga, defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { brokerSite, database, replica } from './harness/servers.js';
import { TOMORROW_MS, traffic, until } from './harness/traffic.js';

const page = procedure('docs/quorate/web-and-workers.md#scale-the-workers');

/** Runs one worker while the page's number is above zero. */
async function autoscaler(url: string, options: object, ofWorkers: object = {}) {
  const web = await replica(url, { ...options, start: false });
  const owedWork = await page.program('owedWork', { scope: { q: web.q }, result: 'owedWork' });
  const start = () => replica(url, { ...options, ...ofWorkers });
  let worker: Awaited<ReturnType<typeof start>> | undefined = await start();
  const loop = traffic(
    async () => {
      if ((await owedWork()) > 0) return void (worker ??= await start());
      await worker?.stop();
      worker = undefined;
    },
    { everyMs: 250 },
  );
  return {
    web,
    loop,
    /** The autoscaler takes the dead worker for gone, and starts another only if the number asks for one. */
    killWorker: async (): Promise<void> => {
      await loop.pause();
      await worker?.die();
      worker = undefined;
      await loop.resume();
    },
    untilZero: () => until('no worker', () => worker === undefined),
  };
}

it.each(['postgres', 'redis'] as const)('each kind of work brings a worker back, with %s', async (broker) => {
  const [site, url] = [await brokerSite(broker), await database()];
  const ledger = await ledgerIn(url);
  const record = (tx, n: number) => ledger.record(tx, { key: String(n), n });
  const task = defineTask('task', () => undefined, {
    concurrency: { limit: 1, key: () => 'tenant' },
    onCompleted: (tx, { input }) => record(tx, input),
  });
  const saga = defineSaga('saga', async (s, n: number) => {
    await s.sleep('pause', 1_500);
    await s.transaction('record', { run: (tx) => record(tx, n) });
  });
  const subscribes = { placed: (tx, { payload }) => record(tx, payload) };
  const options = { site, service: 'stock', subscribes, tasks: [task], sagas: [saga] };
  const { web, loop, untilZero, killWorker } = await autoscaler(url, options);
  // Work for tomorrow must not keep a worker.
  await web.q.task(task).begin({ input: -1, delayMs: TOMORROW_MS });
  await web.q.coordinator.begin(saga, { input: -2, delayMs: TOMORROW_MS });
  const orders = await replica(await database(), { site, service: 'orders', publishes: ['placed'] });

  const kinds = [
    (n: number) => orders.publish({ topic: 'placed', payload: n }),
    (input: number) => web.q.task(task).begin({ input, delayMs: 500 }),
    (input: number) => web.q.coordinator.begin(saga, { input }),
  ];
  const accepted: number[] = [];
  for (const [at, begin] of kinds.entries()) {
    await untilZero();
    // The worker may be stopped between two of these requests, or while it has one.
    const requests = traffic((n) => begin(at * 1_000 + n), { everyMs: 200 });
    await requests.more(6);
    await requests.stop();
    await killWorker();
    expect(requests.failed).toEqual([]);
    accepted.push(...requests.accepted.map((n) => at * 1_000 + n));
    await ledger.expectClean(accepted);
  }
  await untilZero();
  expect((await ledger.effects()).filter(({ n }) => n < 0)).toEqual([]);
  expect(loop.failed).toEqual([]);
});

it.each(['job', 'schedule'] as const)('the tick of a %s brings a worker back', async (kind) => {
  let ticks = 0;
  const tick = () => {
    ticks++;
  };
  const ofWorkers =
    kind === 'job' ? { jobs: { report: { everyMs: 4_000, run: tick } } } : { events: { tick } };
  const { web, loop, untilZero } = await autoscaler(await database(), { schedules: true }, ofWorkers);
  if (kind === 'schedule')
    await web.q.schedules.set('report', { everyMs: 4_000, event: { topic: 'tick', payload: 1 } });
  for (let round = 0; round < 2; round++) {
    await untilZero();
    const before = ticks;
    await until('a tick', () => ticks > before);
  }
  expect(loop.failed).toEqual([]);
});
