// One silent connection swallows one statement, while all other loops go on. So no loop may leave the report to another.
import Database from 'better-sqlite3';
import { DeadlineError, sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { createCoordinator, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

/** Runs a saga in one coordinator while another waits for it. The statement with the number `silent` runs out of time. */
async function run(silent: number) {
  const runtime = createVirtualRuntime();
  const sqlite = new Database(':memory:');
  sqlite.function('unixepoch', { varargs: true }, () => (runtime.now() + 0.1) / 1_000);
  const db = sqliteDatabase(sqlite, { runtime });
  await migrate(db, tccSagaSchema);
  const order = saga('order').step('pack', { run: () => sleep(runtime, 3_000), compensate: 'none' });
  const causes: unknown[] = [];
  const options = { db, runtime, definitions: [order], onError: (error: Error) => causes.push(error.cause) };
  const [worker, caller] = [createCoordinator(options), createCoordinator(options)];
  const { id } = await caller.begin(order, { input: null });
  await worker.start();

  const statements: string[] = [];
  const timeout = new DeadlineError(10_000);
  const query = db.query.bind(db);
  db.query = (text, ...rest) =>
    statements.push(text) === silent + 1 ? Promise.reject(timeout) : query(text, ...rest);
  const outcome = caller.wait(id);
  await runtime.advance(8_000);
  db.query = query;
  expect(await outcome).toMatchObject({ status: 'completed' });
  await Promise.all([worker.close(), caller.close()]);
  sqlite.close();
  return { statements, isReported: causes.includes(timeout) };
}

it('reports each statement in the background that runs out of time', async () => {
  const { statements } = await run(Infinity);
  expect(statements.join()).toContain('select id, mail_count');
  const unreported = [];
  for (const [index, text] of statements.entries()) if (!(await run(index)).isReported) unreported.push(text);
  expect(unreported).toEqual([]);
});
