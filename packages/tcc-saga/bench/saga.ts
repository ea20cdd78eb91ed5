/**
 * Sagas of three steps that do nothing, 32 at a time, beside their four bare commits and two libraries for durable
 * workflows. One private PostgreSQL with fsync on; ten connections for each contender.
 *
 * The npm package of Absurd has no schema. Set ABSURD_SQL to the file `sql/absurd.sql` of github.com/earendil-works/absurd.
 */
import { readFile } from 'node:fs/promises';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { type AnySaga, createCoordinator, defineSaga, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { delayingRelay, isolated } from '@quorate/testing';
import { Pool } from 'pg';
import { bareCommits, callers, type Contender, contest } from './contest.js';
import { Absurd, BackendPostgres, OpenWorkflow } from './peers.js';

const WIDTH = 32;
const STEPS = ['a', 'b', 'c'];
const work = (): Promise<number> => Promise.resolve(1);
const server = await isolated('postgres', { settings: { fsync: 'on' } });
/** `DELAY_MS=1` adds a millisecond to each round trip. */
const delayMs = Number(process.env['DELAY_MS'] ?? 0);
const { url } = delayMs > 0 ? await delayingRelay(server.url, delayMs) : server;
const pool = new Pool({ connectionString: url, max: 10 });
const closers: (() => Promise<unknown>)[] = [];

const step = { run: work, compensate: work };
const declared = saga('order').step('a', step).step('b', step).step('c', step);
const asFunction = defineSaga('function', async (s) => {
  for (const name of STEPS) await s.step(name, step);
});

async function ours(order: AnySaga): Promise<Contender> {
  const db = pgDatabase(pool);
  await migrate(db, tccSagaSchema);
  const coordinator = createCoordinator({ db, definitions: [order] });
  coordinator.start();
  closers.push(() => coordinator.close());
  let ids = 0;
  return callers(WIDTH, async () => {
    const id = `${order.name}-${String(ids++)}`;
    await coordinator.begin(order, { id, input: null });
    await coordinator.wait(id);
  });
}

/** The two queues poll for results. To spare them that, a run tells its caller directly, even before its last commit. */
const ends: PromiseWithResolvers<void>[] = [];
function queued(spawn: (run: number) => Promise<unknown>): Contender {
  return callers(WIDTH, async () => {
    const end: PromiseWithResolvers<void> = Promise.withResolvers();
    await spawn(ends.push(end) - 1);
    await end.promise;
  });
}

async function openWorkflow(): Promise<Contender> {
  const backend = await BackendPostgres.connect(url);
  const client = new OpenWorkflow({ backend });
  const order = client.defineWorkflow({ name: 'order' }, async ({ input, step }) => {
    for (const name of STEPS) await step.run({ name }, work);
    ends[input]?.resolve();
  });
  closers.push(() => backend.stop());
  return async (forMs) => {
    const worker = client.newWorker({ concurrency: WIDTH });
    const state = { busy: true };
    const rate = queued((run) => order.run(run))(forMs).finally(() => (state.busy = false));
    // Its own loop rests for 50 ms or more whenever it claims nothing.
    while (state.busy) if ((await worker.tick()) === 0) await sleep(systemRuntime, 5);
    await worker.stop();
    return rate;
  };
}

async function absurd(schema: string): Promise<Contender> {
  await pool.query(await readFile(schema, 'utf8'));
  const app = new Absurd({ db: pool });
  await app.createQueue();
  app.registerTask({ name: 'order' }, async (run, context) => {
    for (const name of STEPS) await context.step(name, work);
    ends[run]?.resolve();
  });
  return async (forMs) => {
    const worker = await app.startWorker({ concurrency: WIDTH, pollInterval: 0.005 });
    const rate = await queued((run) => app.spawn('order', run))(forMs);
    await worker.close();
    // Its last commits are still under way.
    await sleep(systemRuntime, 100);
    return rate;
  };
}

const schema = process.env['ABSURD_SQL'];
if (schema === undefined) console.error('absurd-sdk is left out, because ABSURD_SQL is not set');
const far = delayMs > 0 ? `, ${String(delayMs)} ms added to each round trip` : '';
await contest(`Sagas of three steps, ${String(WIDTH)} at a time${far}`, {
  'four bare commits': callers(WIDTH, await bareCommits(pool, STEPS.length)),
  '@quorate/tcc-saga': await ours(declared),
  '@quorate/tcc-saga, as a function': await ours(asFunction),
  openworkflow: await openWorkflow(),
  ...(schema !== undefined && { 'absurd-sdk': await absurd(schema) }),
});
for (const close of closers) await close();
await pool.end();
await server.stop();
