/**
 * Many sagas at once: how soon a survivor with default options has claimed 10,000 whose process was killed in their step, and
 * how much memory a coordinator takes while up to 100,000 wait for a signal. Run it with `--expose-gc`.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { deferred, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import {
  type AnySaga,
  type Coordinator,
  createCoordinator,
  saga,
  type StepPoint,
  tccSagaEvents,
  tccSagaSchema,
} from '@quorate/tcc-saga';
import { isolated } from '@quorate/testing';
import { reportNote, reportTable } from '@quorate/testing/bench';
import { Pool } from 'pg';
import { quick } from './contest.js';

const RUNNING = quick ? 500 : 10_000;
const WAITING = quick ? 2_000 : 100_000;

const order = (run: () => unknown): AnySaga =>
  saga('order').step('a', { run, compensate: 'none', timeoutMs: 600_000 });

/** Resolves when sagas of this process have passed a point `count` more times. */
function passed(point: StepPoint, count: number): Promise<void> {
  const all = deferred();
  let left = count;
  const leave = tccSagaEvents.step.subscribe((event) => {
    if (event.point === point && --left === 0) all.resolve();
  });
  return all.promise.finally(leave);
}

async function beginUntil(
  point: StepPoint,
  coordinator: Coordinator,
  definition: AnySaga,
  count: number,
): Promise<void> {
  for (let begun = 0; begun < count; begun += 250)
    await Promise.all([
      passed(point, 250),
      ...Array.from({ length: 250 }, () => coordinator.begin(definition, { input: null })),
    ]);
}

async function victim(url: string): Promise<void> {
  const db = pgDatabase(new Pool({ connectionString: url }));
  const coordinator = createCoordinator({ db, concurrency: RUNNING, leaseMs: 5_000 });
  coordinator.start();
  await beginUntil('invoking', coordinator, coordinator.register(order(() => deferred().promise)), RUNNING);
  process.kill(process.pid, 'SIGKILL');
}

async function takeOver(url: string, pool: Pool): Promise<void> {
  const child = fork(import.meta.filename, process.argv.slice(2), {
    env: { ...process.env, VICTIM_OF: url },
  });
  await once(child, 'exit');
  if (child.signalCode !== 'SIGKILL') throw new Error('the first process ended by itself');
  const { rows } = await pool.query<{ first: Date }>('select min(next_run_at) as first from saga_instance');
  const survivor = createCoordinator({ db: pgDatabase(pool), definitions: [order(() => 1)] });
  survivor.start();
  await passed('claimed', RUNNING);
  const seconds = (systemRuntime.now() - Number(rows[0]?.first)) / 1000;
  reportNote(
    `All ${String(RUNNING)} running sagas were claimed ${seconds.toFixed(1)} s after the first lease ended.`,
  );
  await survivor.close();
}

async function memory(pool: Pool): Promise<void> {
  const approval = saga('approval').waitFor('approval');
  const coordinator = createCoordinator({ db: pgDatabase(pool), definitions: [approval], concurrency: 500 });
  coordinator.start();
  const rows: Record<string, Record<string, string>> = {};
  for (let quarter = 1; quarter <= 4; quarter++) {
    await beginUntil('paused', coordinator, approval, WAITING / 4);
    globalThis.gc?.();
    const { heapUsed, rss } = process.memoryUsage();
    rows[`${String((WAITING / 4) * quarter)} sagas`] = {
      'heap MB': (heapUsed / 1e6).toFixed(1),
      'resident MB': (rss / 1e6).toFixed(0),
    };
  }
  reportTable('Memory while sagas wait', rows);
  await coordinator.close();
}

const given = process.env['VICTIM_OF'];
if (given === undefined) {
  const server = await isolated('postgres', { settings: { fsync: 'on' } });
  const pool = new Pool({ connectionString: server.url });
  await migrate(pgDatabase(pool), tccSagaSchema);
  await takeOver(server.url, pool);
  await memory(pool);
  await pool.end();
  await server.stop();
} else await victim(given);
