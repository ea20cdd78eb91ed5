import { AsyncLocalStorage } from 'node:async_hooks';
import Database from 'better-sqlite3';
import { defineSaga, defineTask, saga, taskClient, tickOf } from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { schedulePanel } from 'quorate/inspector/jobs';
import { createSchedules } from 'quorate/outbox';
import { testQuorate } from 'quorate/testing';
import { expect, it } from 'vitest';

const DAY_MS = 86_400_000;
const cron = '0 3 * * *';
const event = { topic: 'report', payload: 1 } as const;

it('sends no statement on schedules without the option, and names the option', async () => {
  const statements: unknown[] = [];
  await using q = await testQuorate({
    db: new Database(':memory:', { verbose: (text) => statements.push(text) }),
  });
  statements.length = 0;
  await q.advance(DAY_MS);
  await expect(q.schedules.set('a', { cron, event })).rejects.toMatchObject({ option: 'schedules' });
  expect(statements.join()).toMatch(/outbox_job/);
  expect(statements.join()).not.toMatch(/outbox_recurring\b/);
});

it('gives each tick the context of the call that set its schedule', async () => {
  const tenant = new AsyncLocalStorage<string | undefined>();
  const seen: unknown[] = [];
  const note = () => seen.push(tenant.getStore());
  const bill = saga('bill').step('note', { run: note, compensate: 'none' });
  await using q = await testQuorate({
    db: new Database(':memory:'),
    schedules: true,
    sagas: [bill],
    events: { report: note },
    headers: () => ({ tenant: tenant.getStore() ?? expect.unreachable() }),
    restoreContext: (headers, run) => tenant.run(headers['tenant'], run),
  });
  await tenant.run('ann', () => q.schedules.set('a', { cron, event }));
  await tenant.run('bob', () => q.schedules.set('b', { cron, saga: bill, input: {} }));
  await q.advance(DAY_MS);
  expect(seen.sort()).toEqual(['ann', 'bob']);
});

it('sends the event of a tick to other services', async () => {
  await using broker = memoryBroker();
  const seen: unknown[] = [];
  await using mail = await testQuorate({
    ...{ db: new Database(':memory:'), service: 'mail', broker },
    subscribes: { report: (_tx, { id }) => void seen.push(tickOf(id)?.schedule) },
  });
  await using shop = await testQuorate<{ report: number }>({
    ...{ db: new Database(':memory:'), service: 'shop', broker },
    publishes: ['report'],
    schedules: true,
  });
  // @ts-expect-error -- the payload is typed
  await shop.schedules.set('a', { cron, event: { topic: 'report', payload: '1' } });
  await shop.advance(DAY_MS);
  await mail.drain();
  expect(seen).toEqual(['a']);
});

it('begins a task under the id of its tick', async () => {
  const double = defineTask('double', (amount: number) => Promise.resolve(2 * amount));
  await using q = await testQuorate({ db: new Database(':memory:'), schedules: true, sagas: [double] });
  await q.schedules.set('a', { cron, saga: double, input: 21 });
  const at = new Date(Number((await q.schedules.get('a'))?.nextTickAt));
  await q.advance(DAY_MS);
  const task = await taskClient(q.coordinator, double).read(`a@${at.toISOString()}`);
  expect(task).toMatchObject({ status: 'completed', result: 42 });
});

it('leaves the tick of a saga to a process that has the saga', async () => {
  const bill = defineSaga('bill', (_s, amount: number) => Promise.resolve(amount));
  const db = new Database(':memory:');
  await using q = await testQuorate({ db, schedules: true });
  // @ts-expect-error -- the input is typed
  await expect(q.schedules.set('a', { cron, saga: bill, input: '1' })).rejects.toThrow('option sagas');
  q.coordinator.register(bill);
  await q.schedules.set('a', { cron, saga: bill, input: 1 });
  db.function('unixepoch', { varargs: true }, () => (q.now() + 2 * DAY_MS) / 1_000);
  await createSchedules({ db: q.db }).drain();
  expect((await schedulePanel(q.schedules).report?.())?.problems?.[0]?.text).toMatch(
    /overdue.*the saga "bill"/,
  );
  await q.drain();
  expect(await q.coordinator.list()).toMatchObject([{ status: 'completed' }]);
});

it('pages, finds and steers schedules in the inspector', async () => {
  await using q = await testQuorate({ db: new Database(':memory:'), schedules: true });
  for (const id of ['a/1', 'a/2', 'b']) await q.schedules.set(id, { cron, event });
  await q.advance(DAY_MS);
  const { read, find, item, actions } = schedulePanel(q.schedules);
  expect((await read({ after: undefined, limit: 2 })).next).toBe('a/2');
  expect((await find?.('a/', { after: 'a/1', limit: 2 }))?.rows).toMatchObject([
    { cells: { id: 'a/2', schedule: '0 3 * * * in UTC', starts: 'event report' } },
  ]);
  await actions?.['pause']?.run('b');
  expect(await item?.('b')).toMatchObject({
    status: 'paused',
    data: { event },
    timeline: [{ note: 'started' }],
  });
  await actions?.['remove']?.run('b');
  expect(await item?.('b')).toBeUndefined();
});
