import { deferred, NonRetryableError } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { testSeeds } from '@quorate/simulator';
import {
  type AnyDefinition,
  createCoordinator,
  declareTask,
  defineSaga,
  defineTask,
  memoryStore,
  taskClient,
} from '@quorate/tcc-saga';
import { expect, it, onTestFinished } from 'vitest';
import { queueFaultOf } from '../fuzz/queue-trial.js';

const onError = (): undefined => undefined;

/** A worker with these definitions, and a web process without any. */
async function site(...definitions: AnyDefinition[]) {
  const runtime = createVirtualRuntime({ seed: 1 });
  const db = memoryStore({ runtime });
  const worker = createCoordinator({ db, runtime, definitions, onError });
  void worker.start();
  await runtime.advance(1);
  onTestFinished(async () => {
    void worker.close({ drainMs: 0 });
    await runtime.advance(10_000);
  });
  return { runtime, worker, web: createCoordinator({ db, runtime, onError }) };
}

function fail(): never {
  throw new NonRetryableError('no template');
}

// More seeds: npm run fuzz -- sagas --generator queues --runs 2000
it('answers random calls as a plain queue does', async () => {
  const { from, count } = testSeeds(20);
  for (let seed = from; seed < from + count; seed++) {
    const db = memoryStore();
    expect(await queueFaultOf(seed, { open: () => createCoordinator({ db, onError }) })).toBeUndefined();
  }
});

it('leaves a running task alone, and removes one between its attempts', async () => {
  const [mayThrow, attempts]: [ReturnType<typeof deferred<void>>, number[]] = [deferred(), []];
  const run = async (_: null, { attempt }: { attempt: number }) => {
    attempts.push(attempt);
    await mayThrow.promise;
    throw new Error('later');
  };
  const task = defineTask('mail', run, { retry: { minMs: 60_000, maxMs: 60_000 } });
  const { runtime, worker } = await site(task);
  const tasks = taskClient(worker, task);
  await tasks.begin({ id: 'it', input: null });
  await runtime.advance(10);
  expect([await tasks.remove('it'), await tasks.clear(), await tasks.retry('it')]).toEqual([
    'running',
    0,
    'running',
  ]);
  expect(await tasks.begin({ id: 'it', input: null, onceForMs: 0 })).toEqual({ id: 'it', created: false });
  expect(await tasks.list({ status: 'running' })).toMatchObject([{ id: 'it' }]);
  mayThrow.resolve();
  await runtime.advance(0);
  expect(await tasks.remove('it')).toBe('removed');
  await runtime.advance(200_000);
  expect([attempts, await tasks.read('it')]).toEqual([[1], undefined]);
});

it('keeps a task that its own process begins from starting during a pause, and does not call it due', async () => {
  const task = defineTask('mail', () => 'sent');
  const { runtime, worker, web } = await site(task);
  const [tasks, remote] = [taskClient(worker, task), taskClient(web, declareTask('mail'))];
  await remote.pause();
  await tasks.begin({ id: 'it', input: null });
  await runtime.advance(5_000);
  expect(await tasks.read('it')).toMatchObject({ status: 'waiting' });
  expect(await worker.drain({})).toEqual({ workLeft: false, nextDueAt: undefined });
  await remote.resume();
  await runtime.advance(1_100);
  expect(await tasks.read('it')).toMatchObject({ status: 'completed', result: 'sent' });
});

it('frees an id when its task has ended and onceForMs has passed', async () => {
  const task = defineTask('mail', (n: number) => n);
  const { runtime, worker } = await site(task);
  const tasks = taskClient(worker, task);
  const created = [];
  for (const input of [1, 2, 3]) {
    created.push((await tasks.begin({ id: 'it', input, onceForMs: 1_000 })).created);
    await runtime.advance(600);
  }
  expect([created, await tasks.read('it')]).toMatchObject([[true, false, true], { result: 3 }]);
});

it('calls onFailed after the last attempt and after the deadline, but not for a cancellation', async () => {
  const [failed, ended]: [unknown[], string[]] = [[], []];
  const task = defineTask(
    'mail',
    async (input: Date, { id, signal }) => {
      if (id !== 'broken') await new Promise((resolve) => signal.addEventListener('abort', resolve));
      throw new Error(`bounced at ${String(input.getTime())}`);
    },
    {
      deadlineMs: 5_000,
      retry: { attempts: 3, minMs: 1, maxMs: 1 },
      onFailed: (_, one) => failed.push(one),
      onCompensated: (_, { id }) => ended.push(id),
    },
  );
  const { runtime, worker } = await site(task);
  const [tasks, input] = [taskClient(worker, task), new Date(7)];
  await tasks.beginMany(['broken', 'late', 'unwanted'].map((id) => ({ id, input })));
  await runtime.advance(1_000);
  await tasks.cancel('unwanted');
  await runtime.advance(10_000);
  expect(failed).toEqual([
    { id: 'broken', input, error: expect.stringContaining('bounced at 7') as unknown },
    { id: 'late', input, error: 'its deadlineMs has passed' },
  ]);
  expect(ended.sort()).toEqual(['broken', 'late', 'unwanted']);
  expect([await tasks.retry('unwanted'), await tasks.retry('late')]).toEqual(['cancelled', 'retried']);
  await runtime.advance(6_000);
  expect(failed).toHaveLength(3);
});

it('shows a failed task as failed, and a coordinator without its code retries it', async () => {
  let isBroken = true;
  const task = defineTask('report', (size: bigint) => (isBroken ? fail() : size));
  const { runtime, worker, web } = await site(task, defineSaga('order', fail));
  await worker.begin(task, { id: 'it', input: 7n, headers: { tenant: 'a' } });
  await worker.begin(defineSaga('order', fail), { id: 'saga', input: null });
  await runtime.advance(10);
  expect(await web.status('it')).toMatchObject({ status: 'compensated', taskStatus: 'failed' });
  isBroken = false;
  await web.retry('it', { by: 'ann' });
  await runtime.advance(1_100);
  const done = { taskStatus: 'completed', result: 7n, headers: { tenant: 'a' }, messages: [{ by: 'ann' }] };
  expect(await web.status('it')).toMatchObject(done);
  for (const id of ['it', 'saga', 'none'])
    await expect(web.retry(id)).rejects.toMatchObject({ code: 'SAGA_NOT_FOUND' });
});

it('neither removes the child of a saga, nor a saga whose name is declared as a task', async () => {
  const task = defineTask('mail', () => 'sent');
  const parent = defineSaga('order', (s) => s.child('confirm', task, { input: null }));
  const { runtime, worker, web } = await site(task, parent);
  const [tasks, impostor] = [taskClient(web, declareTask('mail')), taskClient(web, declareTask('order'))];
  await tasks.pause();
  await worker.begin(parent, { id: 'order', input: null });
  await runtime.advance(1_000);
  const [child] = await tasks.list();
  await expect(tasks.remove(child?.id ?? '')).rejects.toMatchObject({ code: 'TASK_HAS_PARENT' });
  await expect(tasks.remove('order')).rejects.toMatchObject({ code: 'SAGA_CONFLICT' });
  await expect(impostor.remove('order')).rejects.toMatchObject({ code: 'INVALID_OPTION' });
  expect([await tasks.clear(), await impostor.clear()]).toEqual([0, 0]);
  await tasks.resume();
  await runtime.advance(3_000);
  expect(await web.status('order')).toMatchObject({ status: 'completed', result: 'sent' });
});

it('refuses to remove or retry a child only where that would change it', async () => {
  const task = defineTask('mail', fail);
  const parent = defineSaga('order', (s) => s.child('confirm', task, { input: null }));
  const { runtime, worker, web } = await site(task, parent);
  const tasks = taskClient(web, declareTask('mail'));
  await tasks.pause();
  await worker.begin(parent, { input: null });
  await runtime.advance(1_000);
  const id = (await tasks.list())[0]?.id ?? '';
  expect(await tasks.retry(id)).toBe('waiting');
  await tasks.resume();
  await runtime.advance(3_000);
  await expect(tasks.retry(id)).rejects.toMatchObject({ code: 'TASK_HAS_PARENT' });
  expect(await tasks.remove(id)).toBe('ended');
  expect(await tasks.read(id)).toMatchObject({ status: 'failed' });
});

it("holds the worker's limit for tasks that were declared without it", async () => {
  const started: string[] = [];
  const run = (key: string) => new Promise(() => started.push(key));
  const { runtime, web } = await site(defineTask('sync', run, { limit: { perKey: 1, key: (key) => key } }));
  await taskClient(web, declareTask<string>('sync')).beginMany(
    ['a', 'a', 'b', 'b'].map((input) => ({ input })),
  );
  await runtime.advance(5_000);
  expect(started.sort()).toEqual(['a', 'b']);
});

it('stores the same for a task that ends at its first attempt as for one that is replayed', async () => {
  const stored = [];
  // A hook keeps the task from taking the short way.
  for (const options of [{}, { onCompleted: () => undefined }]) {
    const task = defineTask(
      'mail',
      (size: number) => (size === 0 ? undefined : [new Date(size), 'x'.repeat(size)]),
      options,
    );
    const { runtime, worker } = await site(task);
    for (const input of [0, 1, 2_000])
      await worker.begin(task, { id: String(input), input, labels: { a: 'b' } });
    await runtime.advance(10);
    stored.push((await worker.list()).map((one) => ({ ...one, origin: one.origin?.startedMs })));
  }
  expect(stored[0]).toMatchObject([{ id: '0' }, { result: [new Date(1), 'x'] }, { status: 'completed' }]);
  expect(stored[0]).toStrictEqual(stored[1]);
});

it.each([
  ['a cancellation', { status: 'compensated', reason: 'cancelled' }],
  ['a close', { status: 'running', owner: undefined, steps: { run: { handOvers: 1 } } }],
])('stores %s during the first attempt at a task at once', async (event, stored) => {
  const task = defineTask(
    'mail',
    (_: null, { signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
  );
  const { runtime, worker, web } = await site(task);
  const { id } = await worker.begin(task, { input: null });
  await runtime.advance(10);
  void (event === 'a close' ? worker.close({ drainMs: 0 }) : worker.cancel(id));
  await runtime.advance(10);
  expect(await web.status(id)).toMatchObject(stored);
});

it('refuses wrong options, and then begins none of a batch', async () => {
  const { web } = await site();
  const declared = declareTask('mail');
  const tasks = taskClient(web, declared);
  const wrong = [
    { priority: 1 },
    { onceForMs: 0 },
    { id: 'a', onceForMs: -1 },
    { id: 'a', dedupeKey: 'a', onceForMs: 0 },
    { tx: {} },
    { jobId: 'a' },
  ];
  const refusal = { code: 'INVALID_OPTION' };
  for (const options of wrong)
    await expect(tasks.beginMany([{ input: 1 }, { input: 2, ...options } as never])).rejects.toMatchObject(
      refusal,
    );
  await expect(tasks.list({ status: 'compensated' as never })).rejects.toMatchObject(refusal);
  expect(await tasks.list()).toEqual([]);
  expect(() => defineTask(declared, fail, { version: 2 })).toThrow('declareTask');
  expect(() => web.register(declared as never)).toThrow('defineTask');
});
