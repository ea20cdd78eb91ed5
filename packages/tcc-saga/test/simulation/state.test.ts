import { once } from 'node:events';
import { errorCode, sleep } from '@quorate/runtime';
import {
  defineSaga,
  defineTask,
  saga,
  sagaClient,
  setProgress,
  type StatefulContext,
  taskClient,
  type TaskContext,
  tccSagaEvents,
} from '@quorate/tcc-saga';
import { describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { done, fleet, hang, refuse } from './support.js';

const HOUR_MS = 3_600_000;
const caught = (work: Promise<unknown>) => work.catch((error: unknown) => error);

async function all<T>(values: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const value of values) found.push(value);
  return found;
}

describe('the state of a saga', () => {
  const trip = defineSaga('trip', async (s: StatefulContext<boolean, { booked: number }>, publishes) => {
    for (let booked = 0; booked < 3; booked++) {
      if (publishes) s.setState({ booked });
      await s.step('book', done);
      await s.sleep('rest', 10_000);
    }
    return 'paid';
  });

  it('costs no write', async () => {
    const accesses = async (input: boolean) => {
      const { start, store, after } = fleet(trip);
      const seen: string[] = [];
      const db = store.behind((what, access) => (seen.push(what), access()));
      await start({ db }).begin(trip, { id: 'it', input });
      expect((await after(40_000)).state).toEqual(input ? { booked: 2 } : undefined);
      return seen;
    };
    expect(await accesses(true)).toEqual(await accesses(false));
  });

  it('is watched by another process, through an outage, and from a cursor on', async () => {
    const { start, client, runtime, store, errors } = fleet(trip);
    await start().begin(trip, { id: 'it', input: true });
    const trips = sagaClient(client, trip);
    const first = await trips.read('it');
    expectTypeOf(first?.state).toEqualTypeOf<{ booked: number } | undefined>();
    expectTypeOf(first?.result).toEqualTypeOf<string | undefined>();
    const watched = all(trips.watch('it', { after: first?.cursor }));
    await runtime.advance(3_000);
    vi.spyOn(store, 'find').mockRejectedValueOnce(new Error('down'));
    await runtime.advance(60_000);
    const seen = await watched;
    expect(seen.map(({ state, result }) => result ?? state?.booked)).toEqual([1, 2, 'paid']);
    expect(errors).toHaveLength(1);
    expect(await all(trips.watch('it', { after: seen.at(-1)?.cursor }))).toEqual([]);
    await expect(all(trips.watch('none'))).rejects.toThrow('SAGA_NOT_FOUND');
    await expect(sagaClient(client, saga('other')).read('it')).rejects.toThrow('SAGA_CONFLICT');
  });

  it('ends a watch at its signal, and when the coordinator closes', async () => {
    const { client, runtime } = fleet(trip);
    await client.begin(trip, { id: 'it', input: true });
    const stop = new AbortController();
    const [stopped, closed] = [{ signal: stop.signal }, {}].map((options) =>
      caught(all(sagaClient(client).watch('it', options))),
    );
    await runtime.advance(5_000);
    stop.abort(new Error('enough'));
    expect(await stopped).toBe(stop.signal.reason);
    await client.close();
    expect(await closed).toMatchObject({ code: 'COORDINATOR_CLOSED' });
  });

  it('does not go back while wrong code replays a part of the history', async () => {
    const { start, after } = fleet(trip);
    const worker = start();
    await worker.begin(trip, { id: 'it', input: true });
    await after(15_000);
    await worker.close();
    start({ definitions: [defineSaga('trip', (s) => Promise.resolve().then(() => s.setState('wrong')))] });
    expect(await after(15_000)).toMatchObject({ status: 'stuck', state: { booked: 1 } });
  });

  it('is stored while another step runs, also after a transaction', async () => {
    const both = defineSaga('both', (s) =>
      Promise.all([
        s.step('long', { run: hang }),
        s.transaction('short', done).then(() => s.setState('half')),
      ]),
    );
    const { start, after } = fleet(both);
    await start().begin(both, { id: 'it', input: null });
    expect((await after(100)).state).toBe('half');
  });

  it.each<[string, (s: StatefulContext) => Promise<unknown>]>([
    ['the state of a saga.*65536 bytes', (s) => s.sleep('a', 1).then(() => s.setState('x'.repeat(70_000)))],
    ['the reply to add.*65536 bytes', (s) => s.receive('add').then(({ reply }) => reply('x'.repeat(70_000)))],
    ['CALL_OUTSIDE_FUNCTION', (s) => s.step('a', { run: () => s.setState(1) })],
  ])('leaves the saga stuck with %s', async (error, body) => {
    const wrong = defineSaga('wrong', body);
    const { start, after, client } = fleet(wrong);
    await client.begin(wrong, { id: 'it', input: null });
    await client.signal('it', 'add');
    start();
    expect(await after(3_000)).toMatchObject({ status: 'stuck', error: expect.stringMatching(error) });
  });
});

describe('a request', () => {
  const cart = defineSaga(
    'cart',
    async (s: StatefulContext<number, unknown, { add: (price: number) => number }>, total) => {
      const { value: request } = await s.race({ only: (own) => own.receive('add') });
      if (request.payload > 0) request.reply((total += request.payload));
      if (request.payload !== 0) request.refuse('no gifts');
      return total < 100 ? s.continueAs(total) : total;
    },
  );

  it('gets the reply, the refusal or NO_REPLY, and so does each repeat', async () => {
    const { start, client, runtime } = fleet(cart);
    await client.begin(cart, { id: 'it', input: 0 });
    const carts = sagaClient(client, cart);
    expectTypeOf(() => carts.request('it', 'add', 1)).returns.toEqualTypeOf<Promise<number>>();
    const askAll = () =>
      Promise.all(
        [5, -1, 0, 100, 7].map((price) =>
          caught(carts.request('it', 'add', price, { dedupeKey: String(price) })),
        ),
      );
    const [plain, answers] = [
      Promise.all([1, 1].map((price) => carts.request('it', 'add', price))),
      askAll(),
    ];
    await runtime.advance(100);
    start();
    await runtime.advance(20_000);
    const expected = [
      7,
      { code: 'REQUEST_REFUSED', reason: 'no gifts' },
      { code: 'NO_REPLY' },
      107,
      { code: 'NO_REPLY' },
    ];
    expect([await plain, await answers, await askAll()]).toMatchObject([[1, 2], expected, expected]);
    await expect(carts.request('it', 'add', 1)).rejects.toThrow('has ended');
  });

  it.each([
    [1, 1],
    [60_000, 2],
  ])('of %i characters moves to the next run with the others', async (size, posts) => {
    const loop = defineSaga('loop', async (s, isFirst: boolean) => {
      if (isFirst) return s.continueAs(false);
      for (let at = 0; at < 20; at++) (await s.receive('next')).reply(at);
      return undefined;
    });
    const { start, client, runtime, store } = fleet(loop);
    await client.begin(loop, { id: 'it', input: true });
    const answers = Array.from({ length: 20 }, () =>
      sagaClient(client).request('it', 'next', 'x'.repeat(size)),
    );
    await runtime.advance(1);
    const post = vi.spyOn(store, 'post');
    start();
    await runtime.advance(5_000);
    expect(await Promise.all(answers)).toEqual([...answers.keys()]);
    expect(post).toHaveBeenCalledTimes(posts);
    expect(await store.find({ limit: 2 })).toMatchObject([{ mailCount: 20 }, { mailCount: 20 }]);
  });

  it('fails at its time limit, when its saga is ended by force, and for a declared saga', async () => {
    const declared = saga('declared').waitFor('add');
    const { client, runtime } = fleet(cart, declared);
    await client.begin(cart, { id: 'it', input: 0 });
    await client.begin(declared, { id: 'declared', input: 0 });
    const sagas = sagaClient(client);
    const answers = [{}, { timeoutMs: HOUR_MS }].map((options) =>
      caught(sagas.request('it', 'add', 1, options)),
    );
    await runtime.advance(31_000);
    await client.forceEnd('it', { by: 'a test', why: 'no worker' });
    await runtime.advance(5_000);
    expect(await Promise.all(answers)).toMatchObject([{ code: 'DEADLINE_EXCEEDED' }, { code: 'NO_REPLY' }]);
    await expect(sagas.request('declared', 'add', 1)).rejects.toThrow('defineSaga');
  });

  it.each([
    ['a cancellation', false, 'compensated', 'booking', 'NO_REPLY'],
    ['the deadline', false, 'compensated', 'booking', 'NO_REPLY'],
    ['an error', false, 'compensated', 'failing', 'NO_REPLY'],
    ['a refusal and an error', false, 'compensated', 'failing', 'REQUEST_REFUSED'],
    ['a cancellation', true, 'completed', 'booked', 'booked'],
  ])('hears of a step that outlasts %s only if it stands (pivot: %s)', async (cause, pivot, ...expected) => {
    const { start, client, runtime, after } = fleet();
    // The second attempt follows a replay.
    const compensate = vi.fn().mockRejectedValueOnce(new Error('down'));
    const trip = defineSaga(
      'trip',
      async (s) => {
        const request = await s.receive('book');
        s.setState('booking');
        const book = async () => {
          await s.step('book', { run: () => sleep(runtime, 20_000), compensate, pivot, timeoutMs: HOUR_MS });
          request.reply('booked');
          s.setState('booked');
        };
        const fail = async () => {
          await s.sleep('check', 1_000);
          if (cause.includes('refusal')) request.refuse('sold out');
          s.setState('failing');
          throw new Error('sold out');
        };
        await Promise.all(cause.includes('error') ? [book(), fail()] : [book()]);
      },
      { deadlineMs: cause === 'the deadline' ? 10_000 : HOUR_MS },
    );
    await start({ definitions: [trip] }).begin(trip, { id: 'it', input: null });
    const answer = sagaClient(client).request('it', 'book', null, { timeoutMs: HOUR_MS }).catch(errorCode);
    await runtime.advance(5_000);
    if (cause === 'a cancellation') await client.cancel('it');
    const { status, state } = await after(60_000);
    expect([status, state, await answer]).toEqual(expected);
    expect(compensate).toHaveBeenCalledTimes(pivot ? 0 : 2);
  });

  it('gets no reply that followed a time-out which a late signal takes back', async () => {
    const count = defineSaga('count', async (s) => {
      const { reply } = await s.receive('count');
      let items = 0;
      while ((await s.waitFor('item', { timeoutMs: 0 })) !== s.timedOut) items++;
      reply(items);
    });
    const { start, client, runtime, store } = fleet(count);
    let late: Promise<void> | undefined;
    onTestFinished(
      tccSagaEvents.step.subscribe(({ point }) => {
        if (point === 'ending') late ??= client.signal('it', 'item');
      }),
    );
    await start({ db: store.behind((_, access) => Promise.resolve(late).then(access)) }).begin(count, {
      id: 'it',
      input: null,
    });
    const answer = sagaClient(client).request('it', 'count', null);
    await runtime.advance(10_000);
    expect(await answer).toBe(1);
  });
});

describe('a task', () => {
  it('runs for an hour in one attempt', async () => {
    const task = defineTask('long', (ms: number, { attempt }): Promise<number> =>
      sleep(runtime, ms).then(() => attempt),
    );
    const { start, runtime } = fleet();
    const worker = start({ definitions: [task], pollMs: HOUR_MS });
    const tasks = taskClient(worker, task);
    await tasks.begin({ id: 'it', input: HOUR_MS });
    await runtime.advance(HOUR_MS - 1_000);
    expect([(await tasks.read('it'))?.status, worker.health().status]).toEqual(['running', 'working']);
    await runtime.advance(2_000);
    expect(await tasks.result('it')).toBe(1);
  });

  it('writes its progress once a second, and goes on when that fails', async () => {
    const { start, runtime, store, errors } = fleet();
    const task = defineTask('rows', async (_: null, context: TaskContext<number>) => {
      for (let row = 0; row < 100; row++) await sleep(runtime, 45).then(() => context.setProgress(row));
      return context.attempt;
    });
    let writes = 0;
    const db = store.behind((what, access) =>
      what === 'progress' && ++writes === 2 ? Promise.reject(new Error('down')) : access(),
    );
    const tasks = taskClient(start({ db, definitions: [task] }), task);
    await tasks.begin({ id: 'it', input: null });
    await runtime.advance(2_500);
    expect((await tasks.read('it'))?.progress).toBe(44);
    await runtime.advance(10_000);
    expect([await tasks.result('it'), writes, errors.length]).toEqual([1, 5, 1]);
  });

  it('says why it waits, has failed, is stuck or was cancelled', async () => {
    const { start, runtime, client } = fleet();
    const task = client.register(
      defineTask(
        'work',
        (how: string, context) => {
          if (how === 'large') context.setProgress('x'.repeat(5_000));
          return how === 'slow'
            ? sleep(runtime, HOUR_MS, { signal: context.signal })
            : Promise.reject(new Error('disk full'));
        },
        { retry: { attempts: 2, minMs: 5_000, jitter: 'none' } },
      ),
    );
    const tasks = taskClient(client, task);
    for (const id of ['failing', 'slow', 'large']) await tasks.begin({ id, input: id });
    start({ definitions: [task] });
    await runtime.advance(2_000);
    expect(await tasks.read('failing')).toMatchObject({
      status: 'waiting',
      error: expect.stringContaining('disk full'),
    });
    expect(await tasks.read('large')).toMatchObject({
      status: 'stuck',
      error: expect.stringContaining('4096 bytes'),
    });
    await expect(taskClient(client, defineTask('other', hang)).cancel('slow')).rejects.toThrow(
      'SAGA_CONFLICT',
    );
    await tasks.cancel('slow');
    await runtime.advance(10_000);
    expect([await tasks.read('failing'), await tasks.read('slow')]).toMatchObject([
      { status: 'failed' },
      { status: 'cancelled' },
    ]);
    await expect(tasks.result('failing')).rejects.toThrow(/TASK_FAILED.*disk full/);
    await expect(tasks.result('slow')).rejects.toThrow('TASK_CANCELLED');
  });

  it.each([false, true])(
    'reports only an error of its own when it is cancelled (has one: %s)',
    async (fails) => {
      // Node wraps the reason of the signal in an AbortError.
      const task = defineTask('work', (_: null, { signal }) =>
        once(new EventTarget(), 'never', { signal }).catch((error: unknown) => {
          throw fails ? new Error('disk full') : error;
        }),
      );
      const { start, runtime, errors } = fleet(task);
      const tasks = taskClient(start(), task);
      await tasks.begin({ id: 'it', input: null });
      await runtime.advance(2_000);
      await tasks.cancel('it');
      await runtime.advance(10_000);
      expect([(await tasks.read('it'))?.status, errors.length]).toEqual(['cancelled', fails ? 1 : 0]);
      await expect(tasks.cancel('it')).rejects.toThrow('SAGA_NOT_FOUND');
    },
  );

  it('refuses wrong options at its definition', () => {
    expect(() => defineTask('work', hang, { timeoutMs: 0 })).toThrow('work.timeoutMs');
    expect(() => defineTask('work', hang, { attempts: 3 } as never)).toThrow('attempts');
    expect(() => taskClient(fleet().client, saga('order') as never)).toThrow('defineTask');
    expect(() => sagaClient({} as never)).toThrow('q.coordinator');
  });
});

it('shows the progress of a declared step until the step ends', async () => {
  const { start, runtime, client } = fleet();
  const order = saga('order')
    .step('pack', {
      ...done,
      run: (context) =>
        sleep(runtime, 1)
          .then(() => setProgress(context, '1 of 2'))
          .then(() => sleep(runtime, 3_000)),
    })
    .step('ship', { ...done, run: hang });
  await start({ definitions: [order] }).begin(order, { id: 'it', input: null });
  for (const progress of [{ pack: '1 of 2' }, {}]) {
    await runtime.advance(2_500);
    expect((await sagaClient(client).read('it'))?.progress).toEqual(progress);
  }
});

it('refuses labels that it cannot index, and passes the others on to a rerun', async () => {
  const order = saga('order').step('pay', { ...done, run: refuse });
  const { client } = fleet(order);
  const nine = Object.fromEntries(Array.from({ length: 9 }, (_, at) => [`n${at}`, 'x']));
  for (const labels of [
    nine,
    { a: 1 },
    { a: undefined },
    { 'a=b': 'c' },
    { a: 'x'.repeat(256) },
    new Map(),
    null,
  ] as never[]) {
    await expect(client.begin(order, { input: null, labels })).rejects.toThrow(/INVALID_OPTION.*labels/);
    await expect(client.list({ labels })).rejects.toThrow(/INVALID_OPTION.*labels/);
  }
  await client.begin(order, { id: 'it', input: null, labels: { a: 'b' } });
  await client.drain();
  await client.rerun('it', 'pay');
  expect(await client.list({ labels: { a: 'b' } })).toHaveLength(2);
});
