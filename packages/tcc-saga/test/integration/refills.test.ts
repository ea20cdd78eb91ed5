// The statement that stores the end of a task and claims the next one.
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlResult } from '@quorate/sql';
import { createCoordinator, defineTask, taskClient } from '@quorate/tcc-saga';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { PostgresClaims } from '../../src/stores/postgres/postgres-claims.js';
import { refilledOf } from '../../src/stores/postgres/refill-statement.js';
import { ANY_LEASE, writeNotes } from '../../src/stores/sql/sql-notes.js';
import { CountingDatabase, deferred, sagaDatabase, uniqueId } from './support.js';

const database = await sagaDatabase();
afterAll(() => database.drop());

type Send = () => Promise<SqlResult<unknown>>;

interface Setup {
  readonly task?: {
    localConcurrency?: number;
    concurrency?: number;
    timeoutMs?: number;
    maxAttempts?: number;
  };
  readonly total?: number;
  /** Runs within task 2. */
  readonly during?: () => Promise<unknown>;
  /** Stands between the database and the statement with the end of task 2. */
  readonly atEnd?: (send: Send) => ReturnType<Send>;
}

const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 30_000, interval: 10 });

/** A worker with the tasks 0 to 5. Its clock stands still, so that no sweep comes between two of them. */
async function backlog({ task = { localConcurrency: 1 }, total, during, atEnd = (send) => send() }: Setup) {
  const clock = createVirtualRuntime();
  const runtime: Runtime = { ...clock, randomBytes: (size) => systemRuntime.randomBytes(size) };
  const [name, db] = [uniqueId('job'), new CountingDatabase(database.db)];
  const [ran, refilled, errors]: [number[], number[], unknown[]] = [[], [], []];
  const idOf = (input: number) => `${name}/${String(input)}`;
  vi.spyOn(db, 'query').mockImplementation(async (text, values) => {
    const send = () => database.db.query(text, values);
    if (!text.includes('saga_instance_refill($1')) return send();
    const result = await (values?.flat().includes(idOf(2)) === true ? atEnd(send) : send());
    for (const { input } of refilledOf(result.rows as { line: string }[]).rows) refilled.push(Number(input));
    return result;
  });
  const work = async (input: number) => {
    ran.push(input);
    // The poll that has claimed it ends meanwhile.
    await database.db.query('select 1');
    if (input === 2) await during?.();
  };
  const [job, other] = [defineTask(name, work, task), defineTask(`${name}-other`, work)];
  const worker = createCoordinator({
    ...{
      db,
      runtime,
      definitions: total === undefined ? [job] : [job, other],
      leaseMs: 600_000,
      timeoutMs: 600_000,
    },
    ...(total !== undefined && { concurrency: total }),
    onError: (error) => errors.push(error),
  });
  const web = createCoordinator({ db: database.db, definitions: [job, other] });
  onTestFinished(async () => {
    await Promise.all([worker.close({ drainMs: 0 }), web.close()]);
  });
  const tasks = taskClient(web, job);
  await tasks.beginMany([0, 1, 2, 3, 4, 5].map((input) => ({ id: idOf(input), input })));
  const statuses = async () => (await tasks.list()).map(({ status }) => status);
  const completes = (input: number) =>
    eventually(async () => expect((await tasks.read(idOf(input)))?.status).toBe('completed'));
  return {
    clock,
    worker,
    tasks,
    others: taskClient(web, other),
    ran,
    refilled,
    errors,
    idOf,
    statuses,
    completes,
  };
}
type Backlog = Awaited<ReturnType<typeof backlog>>;

it.each([{ localConcurrency: 1 }, { concurrency: 1 }])('passes the slot on under %j', async (task) => {
  const on = await backlog({ task });
  await on.worker.start();
  await on.completes(5);
  expect(on).toMatchObject({ ran: [0, 1, 2, 3, 4, 5], errors: [] });
  expect(on.refilled).not.toEqual([]);
});

it('takes a more urgent task first', async () => {
  const on: Backlog = await backlog({ during: () => on.tasks.begin({ input: 9, priority: 'high' }) });
  await on.worker.start();
  await on.completes(5);
  expect(on.refilled).toEqual([1, 2, 9, 3, 4, 5]);
});

it('claims nothing from a paused queue', async () => {
  const on: Backlog = await backlog({ during: () => on.tasks.pause() });
  await on.worker.start();
  await on.completes(2);
  expect((await on.statuses()).slice(3)).toEqual(['waiting', 'waiting', 'waiting']);
});

it('leaves the slot to another queue whose turn it is', async () => {
  const on: Backlog = await backlog({ total: 1, during: () => on.others.begin({ input: 9 }) });
  await on.worker.start();
  await on.completes(5);
  expect(on.ran).toEqual([0, 1, 2, 9, 3, 4, 5]);
});

it('claims nothing for an end that a cancellation has overtaken', async () => {
  const on: Backlog = await backlog({
    async atEnd(send) {
      if (cancels++ > 0) return send();
      await on.tasks.cancel(on.idOf(2));
      return send().finally(async () => (third = (await on.statuses())[3]));
    },
  });
  let cancels = 0;
  let third: unknown;
  await on.worker.start();
  await on.completes(5);
  expect([third, on.ran]).toEqual(['waiting', [0, 1, 2, 3, 4, 5]]);
});

it.each([0, 60_000])('gives back what it claims during a close with drainMs %i', async (drainMs) => {
  const closed = deferred<Promise<unknown>>();
  const on: Backlog = await backlog({
    atEnd: (send) => send().finally(() => closed.resolve(on.worker.close({ drainMs }))),
  });
  await on.worker.start();
  await closed.promise;
  expect(on).toMatchObject({ ran: [0, 1, 2], refilled: [1, 2, 3], errors: [] });
  expect((await on.statuses()).slice(2, 4)).toEqual(['completed', 'waiting']);
});

it('passes no slot on while a function runs past its time limit', async () => {
  const [begun, returned] = [deferred(), deferred()];
  const on = await backlog({
    task: { localConcurrency: 1, timeoutMs: 10, maxAttempts: 1 },
    during: () => (begun.resolve(), returned.promise),
  });
  await on.worker.start();
  await begun.promise;
  await on.clock.advance(10);
  await eventually(async () => expect((await on.statuses()).slice(2, 4)).toEqual(['failed', 'waiting']));
  expect(on.ran).toEqual([0, 1, 2]);
  returned.resolve();
  await on.completes(5);
});

it('leaves the claim to a poll while a note extends a lease', async () => {
  const on = await backlog({ during: () => writeNotes(database.db, [ANY_LEASE], 600_000) });
  onTestFinished(async () => {
    await database.db.query('delete from saga_instance_worker where owner = $1', [ANY_LEASE]);
  });
  await on.worker.start();
  await on.completes(5);
  expect(on).toMatchObject({ ran: [0, 1, 2, 3, 4, 5], refilled: [1, 2], errors: [] });
});

it('stores the end alone if the claim fails', async () => {
  const rename = (from: string, to: string) => database.db.query(`alter table ${from} rename to ${to}`);
  const on = await backlog({
    async atEnd(send) {
      await rename('saga_instance_deleted', 'away');
      return send().finally(() => rename('away', 'saga_instance_deleted'));
    },
  });
  await on.worker.start();
  await on.completes(2);
  await on.completes(5);
  expect(on).toMatchObject({ ran: [0, 1, 2, 3, 4, 5], refilled: [1, 2], errors: [] });
});

it('repeats no task after a lost answer, and runs the claimed one after its lease', async () => {
  const lost = Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' });
  const on = await backlog({ atEnd: (send) => send().then(() => Promise.reject(lost)) });
  await on.worker.start();
  await on.completes(5);
  await database.db.query('update saga_instance set next_run_at = now() where id = $1', [on.idOf(3)]);
  await on.worker.drain();
  expect(on.ran).toEqual([0, 1, 2, 4, 5, 3]);
  expect(new Set(await on.statuses())).toEqual(new Set(['completed']));
});

it('a claim does not wait for the statement that moves the starts of scans', async () => {
  const db = new CountingDatabase(database.db);
  let moves = 0;
  vi.spyOn(db, 'query').mockImplementation((text, values) => {
    if (!text.includes('txid_current')) return database.db.query(text, values);
    moves++;
    return deferred<never>().promise;
  });
  const claims = new PostgresClaims(db, systemRuntime);
  for (let round = 0; round < 2; round++) {
    claims.starts.claimed(1_000);
    await claims.claim('me', [{ name: 'none', version: 1 }], 1, 1_000, true);
  }
  expect(moves).toBe(1);
});
