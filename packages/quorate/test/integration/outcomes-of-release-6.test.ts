// @tier slow
// Programs whose outcome differs between 1.1.0 and 1.2.0, each without and with the line of docs/upgrading.md that gives the earlier one.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { deferred, errorCode, RetryAfterError } from '@quorate/runtime';
import { BranchRefused, defineParticipant, defineSaga, defineTask, idempotencyKey } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import pg from 'pg';
import { BatchItemError, quorate } from 'quorate';
import { testQuorate } from 'quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const HOUR_MS = 3_600_000;

async function service(options) {
  const q = await testQuorate({ db: new Database(':memory:'), onError: () => undefined, ...options });
  onTestFinished(() => q.close());
  return q;
}

/** Its tasks run only in `drain`. */
async function serviceOnPostgres(task) {
  const fresh = await freshDatabase('postgres');
  const db = new pg.Pool({ connectionString: fresh.url });
  const q = await quorate({ db, tasks: [task], start: false });
  onTestFinished(async () => {
    await q.close();
    await db.end();
    await fresh.drop();
  });
  return q;
}

/** A participant, and the amounts that it has booked. */
async function openBank() {
  const [contract, booked] = [defineParticipant('bank', { input: z.number() }), [] as number[]];
  const { handler } = (await service({})).participant(contract, {
    secret: false,
    run: (_tx, { input }) => void booked.push(input),
    compensate: (_tx, { input }) => void booked.push(-input),
  });
  const server = createServer((request, response) => void handler(request, response)).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return {
    booked,
    bank: contract.at(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, { secret: false }),
  };
}

async function statusOf(saga, ...children) {
  const q = await service({ sagas: [saga, ...children] });
  await q.coordinator.begin(saga, { id: 'one', input: null });
  for (let turn = 0; turn < 4; turn++) await q.advance(5_000);
  return (await q.coordinator.status('one'))?.status;
}

it('a route that picks its fields shows no input', async () => {
  const report = defineTask('report', () => 'report.pdf');
  const reports = (await service({ tasks: [report] })).task(report);
  const input = { token: 'secret', user: 7n };
  const { id } = await reports.begin({ input });
  expect(await reports.read(id)).toMatchObject({ input });

  const { status, progress } = (await reports.read(id)) ?? {};
  expect(JSON.stringify({ status, progress })).toBe('{"status":"waiting"}');
});

it('the hook of a cancel that checks its task leaves a rescheduled post alone', async () => {
  const publish = defineTask('publish', () => undefined, {
    onCompensated: (tx, { id, input }) =>
      input === 'careless'
        ? tx.query(`update post set state = 'draft' where id = $1`, [input])
        : tx.query(`update post set state = 'draft' where id = $1 and task_id = $2`, [input, id]),
  });
  const q = await serviceOnPostgres(publish);
  await q.db.query('create table post (id text, state text, task_id text)');
  const schedule = (input: string) =>
    q.db.transaction(async (tx) => {
      const { id } = await q.task(publish).begin({ input, delayMs: HOUR_MS, tx });
      await tx.query(`update post set state = 'scheduled', task_id = $2 where id = $1`, [input, id]);
      return id;
    });
  for (const post of ['careless', 'moved', 'withdrawn']) {
    await q.db.query('insert into post values ($1)', [post]);
    await q.task(publish).cancel(await schedule(post));
    if (post !== 'withdrawn') await schedule(post);
  }
  await q.drain();
  expect((await q.db.query('select id, state from post order by id')).rows).toEqual([
    { id: 'careless', state: 'draft' },
    { id: 'moved', state: 'scheduled' },
    { id: 'withdrawn', state: 'draft' },
  ]);
});

it.each([
  { hasYear: false, expected: { ids: 1, keys: 2 } },
  { hasYear: true, expected: { ids: 2, keys: 2 } },
])(
  'the children of two renewals have $expected if the input has the year: $hasYear',
  async ({ hasYear, expected }) => {
    const [ids, keys, customer] = [new Set<string>(), new Set<string>(), 'ann'];
    const invoice = defineTask('invoice', (_input, call) => {
      ids.add(call.id);
      keys.add(idempotencyKey(call));
    });
    const renewal = defineSaga('renewal', (s) => s.child('invoice', invoice, { input: null }));
    const q = await service({ sagas: [renewal], tasks: [invoice] });
    for (const year of [2030, 2031]) {
      await q.coordinator.begin(renewal, {
        id: customer,
        input: hasYear ? { customer, year } : { customer },
      });
      await q.advance(HOUR_MS);
      await q.coordinator.prune({ olderThanMs: 1 });
    }
    expect({ ids: ids.size, keys: keys.size }).toEqual(expected);
  },
);

it.each([
  [{}, ['hook']],
  [{ onceForMs: 0 }, ['hook', 'second']],
  [{ replace: true }, ['second']],
])('a reminder that is moved with %j runs %j', async (options, expected) => {
  const ran: string[] = [];
  const remind = defineTask('remind', (text: string) => ran.push(text), {
    onCompensated: () => ran.push('hook'),
  });
  const q = await service({ tasks: [remind] });
  const { id } = await q.task(remind).begin({ input: 'first', delayMs: HOUR_MS });
  await q.db.transaction(async (tx) => {
    if (!('replace' in options)) {
      await q.task(remind).cancel(id, { tx });
      await q.task(remind).remove(id, { tx });
    }
    await q.task(remind).begin({ id, input: 'second', tx, ...options });
  });
  await q.advance(2 * HOUR_MS);
  expect(ran.sort()).toEqual(expected);
});

it('two transactions that move one task with replace do not deadlock', async () => {
  const remind = defineTask('remind', () => undefined);
  const q = await serviceOnPostgres(remind);
  const [reminders, task] = [q.task(remind), { id: 'reminder', input: null, delayMs: HOUR_MS }];
  await reminders.begin(task);
  /** Each transaction takes its second step when both have taken the first. */
  async function together(first, second) {
    const arrivals = [deferred(), deferred()];
    const outcomes = arrivals.map(({ resolve }) => {
      const work = async (tx) => {
        resolve(await first(tx));
        await Promise.all(arrivals.map(({ promise }) => promise));
        await second(tx);
      };
      return q.db.transaction(work, { retry: 0 }).then(() => 'committed', errorCode);
    });
    return (await Promise.all(outcomes)).sort();
  }
  const begin = (tx) => reminders.begin({ ...task, tx });
  const move = (tx) => reminders.remove(task.id, { tx }).then(() => begin(tx));
  expect(await together(begin, move)).toEqual(['40P01', 'committed']);

  const replace = (tx) => reminders.begin({ ...task, replace: true, tx });
  expect(await together((tx) => tx.query('select 1'), replace)).toEqual(['committed', 'committed']);
});

it.each([
  ['without a hook', {}, [30, -30]],
  ['with a hook', { onFailed() {} }, [30, -30, 30]],
])('a child task that has undone its call is repeated %s', async (_name, options, expected) => {
  const { bank, booked } = await openBank();
  let runs = 0;
  async function rent(_input, call) {
    await bank.step(30).run({ ...call, seq: 0 });
    if (runs++ > 0) return;
    await bank.step(-30).run({ ...call, seq: 1 });
    throw new Error('no car is free');
  }
  const car = defineTask('car', rent, { maxAttempts: 1, ...options });
  const trip = defineSaga('trip', (s) => s.child('car', car, { input: null, retry: { attempts: 2 } }));
  expect([await statusOf(trip, car), booked]).toEqual(['completed', expected]);
});

it.each([
  [{}, 'stuck'],
  [{ useInput: 'first' }, 'completed'],
] as const)('a numbered call with a new input and %j leaves its saga %s', async (options, status) => {
  const { bank, booked } = await openBank();
  async function run(call) {
    await bank.step(call.attempt, options).run({ ...call, seq: 0 });
    if (call.attempt === 1) throw new Error('busy');
  }
  expect([await statusOf(defineSaga('order', (s) => s.step('pay', { run }))), booked]).toEqual([status, [1]]);
});

it.each([
  [{}, -40],
  [{ useInput: 'first' }, -30],
] as const)('an undo from a second object with %j books %i', async (options, refund) => {
  const { bank, booked } = await openBank();
  const order = defineSaga('order', async (s) => {
    await s.step('pay', { run: bank.step(30, options).run, compensate: bank.step(40, options).compensate });
    throw new BranchRefused('sold out');
  });
  expect([await statusOf(order), booked]).toEqual(['compensated', [30, refund]]);
});

it.each([
  [false, []],
  [true, [1, 3, 4]],
])(
  'the rest of a batch goes on if the error names the event that waits: %s',
  async (namesEvent, expected) => {
    const handled: number[] = [];
    function handleBatch(events) {
      const event = events.find(({ payload }) => payload === 2);
      if (event === undefined) return void handled.push(...events.map(({ payload }) => payload));
      throw namesEvent
        ? new BatchItemError(event, new RetryAfterError(HOUR_MS))
        : new RetryAfterError(HOUR_MS);
    }
    const q = await service({ events: { index: { handleBatch } } });
    await q.db.transaction((tx) =>
      q.outbox.publish(
        tx,
        [1, 2, 3, 4].map((payload) => ({ topic: 'index', payload })),
      ),
    );
    await q.drain();
    expect(handled.sort()).toEqual(expected);
  },
);
