// The tests of the task client that each store must pass.
import { deferred, errorCode, NonRetryableError, systemRuntime } from '@quorate/runtime';
import {
  type Coordinator,
  declareTask,
  defineSaga,
  defineTask,
  type Task,
  taskClient,
  type TaskFilter,
  type TaskOptions,
} from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

export interface TaskSite<Tx> {
  /** A coordinator that is not started, with long leases, and that closes after the test. */
  readonly open: () => Coordinator<Tx>;
  /** Left out if the store has no transactions that run side by side. On SQL it is not repeated after a deadlock. */
  readonly transaction?: (<T>(work: (tx: Tx) => Promise<T>) => Promise<T>) | undefined;
}

const HOUR_MS = 3_600_000;
const SOON = { timeout: 60_000, interval: 5 };

export const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

export function testTaskClient<Tx>({ open, transaction }: TaskSite<Tx>): void {
  /** A worker that notes its inputs, and the client of a process without the code. The input "bad" fails for good. */
  function queue(
    name: string,
    options: TaskOptions<string, string> = {},
    during?: (input: string) => Promise<unknown>,
  ) {
    const [worker, web, ran]: [Coordinator<Tx>, Coordinator<Tx>, string[]] = [open(), open(), []];
    const run = async (input: string): Promise<string> => {
      ran.push(input);
      await during?.(input);
      if (input === 'bad') throw new NonRetryableError('no good');
      if (input === 'flaky') throw new Error('later'.padEnd(1_500, '.'));
      return `${input} done`;
    };
    const task: Task<string, string> = defineTask(name, run, {
      retry: { minMs: HOUR_MS, maxMs: HOUR_MS },
      ...options,
    });
    worker.register(task);
    const tasks = taskClient(
      web,
      declareTask<string, string>(name, { ...(options.limit && { limit: options.limit }) }),
    );
    const inputs = async (filter?: TaskFilter): Promise<string[]> =>
      (await tasks.list(filter)).map(({ input }) => input);
    return { worker, web, task, tasks, ran, inputs };
  }

  it('shows the input, the times, the attempts and the last error', async () => {
    let running: unknown;
    const { worker, tasks } = queue('shown', {}, async (input) => {
      if (input === 'good') running = await tasks.read('shown-good');
    });
    const [runAt, date] = [new Date(systemRuntime.now() + HOUR_MS), expect.any(Date) as unknown];
    await tasks.begin({ id: 'shown-good', input: 'good', labels: { user: '7' } });
    await tasks.begin({ input: 'flaky', runAt: new Date(0) });
    await tasks.begin({ input: 'flaky', maxAttempts: 1 });
    await tasks.begin({ input: 'later', runAt });
    await worker.drain();
    const error = expect.stringContaining('later') as unknown;
    expect(running).toMatchObject({
      status: 'running',
      input: 'good',
      attempts: 1,
      startedAt: date,
      endedAt: undefined,
    });
    expect(await tasks.list()).toMatchObject([
      {
        status: 'completed',
        result: 'good done',
        attempts: 1,
        startedAt: date,
        endedAt: date,
        labels: { user: '7' },
      },
      { status: 'waiting', attempts: 1, error, nextAttemptAt: date, endedAt: undefined },
      { status: 'failed', attempts: 1, error, nextAttemptAt: undefined, endedAt: date },
      { status: 'waiting', attempts: 0, startedAt: undefined, nextAttemptAt: runAt },
    ]);
  });

  it.each([{}, { limit: { total: 1 } }])(
    'lists and starts a batch in its order, whatever its ids: %j',
    async (options) => {
      const name = `ordered-${String('limit' in options)}`;
      const { worker, tasks, ran } = queue(name, { localConcurrency: 1, ...options });
      const inputs = ['e', 'b', 'bad', 'f', 'a', 'd', 'c'];
      await tasks.begin({ id: `${name}-f`, input: 'replaced' });
      await tasks.beginMany(
        inputs.map((input) => ({ input, ...(input !== 'd' && { id: `${name}-${input}`, replace: true }) })),
      );
      await worker.drain();
      expect(ran).toEqual(inputs);
      await tasks.begin({ input: 'last' });
      for (const order of ['oldest', 'newest'] as const) {
        const seen = await tasks.list({ order, limit: 3 });
        for (let pages = 0; pages < 3; pages++)
          seen.push(...(await tasks.list({ order, limit: 3, after: seen.at(-1)?.position })));
        expect((order === 'oldest' ? seen : seen.reverse()).map(({ input }) => input)).toEqual([
          ...inputs,
          'last',
        ]);
      }
      expect([await tasks.count(), await tasks.count({ status: ['failed', 'waiting'] })]).toEqual([8, 2]);
    },
  );

  it('starts the deadline of a replacement when it starts that of a first task', async () => {
    const web = open();
    const tasks = taskClient(web, declareTask('timed', { deadlineMs: HOUR_MS }));
    const isStarted: boolean[] = [];
    for (const options of [{}, { replace: true, delayMs: 1 }, { replace: true }]) {
      await tasks.begin({ id: 'timed', input: null, ...options });
      isStarted.push((await web.status('timed'))?.deadlineAt !== undefined);
    }
    expect(isStarted).toEqual([true, false, true]);
  });

  it("lists the work that waits for a limit among a coordinator's, and none that is delayed or fails", async () => {
    const rateLimit = { limit: 1, perMs: HOUR_MS, key: ({ input }) => input.slice(0, 5) };
    const { worker, web, tasks } = queue('blocked', { rateLimit });
    await tasks.begin({ input: 'later', delayMs: HOUR_MS });
    for (const input of ['flaky', 'first']) await tasks.begin({ input });
    await worker.drain();
    for (const input of ['first 2', 'first 3']) await tasks.begin({ input });
    await worker.drain();
    const blocked = async (more = {}) =>
      (await web.list({ definition: 'blocked', waitsFor: 'limit', ...more })).map(({ input }) => input);
    expect((await blocked()).sort()).toEqual(['first 2', 'first 3']);
    expect(await blocked({ limit: 1 })).toEqual([expect.stringMatching(/^first/)]);
    await expect(blocked({ waitsFor: 'time' })).rejects.toMatchObject({ option: 'waitsFor' });
  });

  it('deletes only the ended tasks of one queue that fit', async () => {
    const [{ worker, tasks, inputs }, other] = [queue('deleted'), queue('kept')];
    await other.tasks.begin({ id: 'kept', input: 'bad' });
    await tasks.beginMany(
      ['a', 'b', 'c', 'bad', 'flaky'].map((input) => ({ id: `deleted-${input}`, input, labels: { input } })),
    );
    await Promise.all([worker.drain(), other.worker.drain()]);
    for (const filter of [{ olderThanMs: HOUR_MS }, { ids: [] }, { ids: ['kept', 'deleted-flaky'] }])
      expect(await tasks.delete(filter)).toBe(0);
    for (const filter of [{ ids: ['deleted-a'] }, { labels: { input: 'b' } }, { status: 'failed' }] as const)
      expect(await tasks.delete(filter)).toBe(1);
    expect(await inputs()).toEqual(['c', 'flaky']);
    expect([await tasks.delete({ olderThanMs: 0 }), await other.inputs()]).toEqual([1, ['bad']]);
    expect(await tasks.begin({ id: 'deleted-a', input: 'a', labels: { input: 'a' } })).toMatchObject({
      created: true,
    });
  });

  it('keeps the tasks of a queue for a shorter or a longer time than others', async () => {
    const [short, long] = [queue('short'), queue('long')];
    for (const { tasks, worker } of [short, long])
      await tasks
        .beginMany([{ input: 'good' }, { input: 'good' }, { input: 'bad' }])
        .then(() => worker.drain());
    const tasks = { short: { completedMs: 0 }, long: { failedMs: HOUR_MS } };
    expect(await short.web.prune({ olderThanMs: Infinity, tasks, batchSize: 1 })).toBe(2);
    expect(await short.inputs()).toEqual(['bad']);
    const left = () =>
      short.web.prune({ olderThanMs: 0, tasks }).then(() => Promise.all([short.inputs(), long.inputs()]));
    await expect.poll(left, SOON).toEqual([[], ['bad']]);
  });

  it('cancels a waiting task at once, and runs its hook once although its id is begun again', async () => {
    const hooks: string[] = [];
    const { worker, web, tasks, ran, inputs } = queue('cancelled', {
      onCompensated: (_, { id, input }) => hooks.push(`${id} ${input}`),
    });
    const id = 'reminder';
    await tasks.begin({ id, input: 'flaky', labels: { user: '7' } });
    await worker.drain();
    await tasks.cancel(id);
    expect(await tasks.read(id)).toMatchObject({ status: 'cancelled', ended: true, attempts: 1 });
    await expect(tasks.result(id)).rejects.toThrow('task "cancelled" with the id "reminder" was cancelled');
    await tasks.begin({ id, input: 'second', onceForMs: 0 });
    await web.cancel(id);
    expect(await tasks.clear()).toBe(0);
    await tasks.begin({ id, input: 'third', onceForMs: 0 });
    expect([await inputs(), await inputs({ labels: { user: '7' } })]).toEqual([['third'], []]);
    await worker.drain();
    expect([ran, hooks.sort(), await inputs()]).toEqual([
      ['flaky', 'third'],
      ['reminder flaky', 'reminder second'],
      ['third'],
    ]);
  });

  it('wakes the parent of a cancelled child, and keeps the child for it', async () => {
    const { worker, task, tasks } = queue('child');
    const parent = defineSaga('parent', (s) => s.child('it', task, { input: 'x' }).catch(errorCode));
    await tasks.pause();
    await worker.begin(worker.register(parent), { id: 'parent', input: null });
    await worker.drain();
    const id = (await tasks.list())[0]?.id ?? '';
    await tasks.cancel(id);
    expect([await tasks.delete({ ids: [id] }), await tasks.begin({ id, input: 'y', onceForMs: 0 })]).toEqual([
      0,
      { id, created: false },
    ]);
    await expect(tasks.begin({ id, input: 'y', replace: true })).rejects.toThrow('TASK_HAS_PARENT');
    await worker.drain();
    expect([(await worker.status('parent'))?.result, await tasks.delete({ ids: [id] })]).toEqual([
      'BRANCH_REFUSED',
      1,
    ]);
  });

  it.each(['good', 'bad', 'flaky'])(
    'runs the newest input once more after a running task that is %s',
    async (first) => {
      const [id, hooks]: [string, string[]] = [`newest-${first}`, []];
      const save = (input: string): Promise<unknown> => tasks.begin({ id, input, replace: true });
      const { worker, tasks, ran } = queue(
        id,
        { onFailed: (_, { input }) => hooks.push(input) },
        async (input) => {
          if (input === first) for (const next of ['skipped', 'newest']) await save(next);
        },
      );
      await save('never');
      await save(first);
      await worker.drain();
      expect([ran, hooks, await tasks.result(id)]).toEqual([
        [first, 'newest'],
        first === 'bad' ? ['bad'] : [],
        'newest done',
      ]);
    },
  );

  it.each([
    [['replace', 'cancel'], ['first']],
    [
      ['replace', 'cancel', 'replace'],
      ['first', 'next'],
    ],
  ])('after %j of a running task, runs %j', async (calls, expected) => {
    const id = calls.join();
    const { worker, tasks, ran } = queue(id, {}, async (input) => {
      for (const call of input === 'first' ? calls : [])
        await (call === 'cancel' ? tasks.cancel(id) : tasks.begin({ id, input: 'next', replace: true }));
    });
    await tasks.begin({ id, input: 'first' });
    await worker.drain();
    expect(ran).toEqual(expected);
  });

  it('creates each task once for batches that overlap in opposite orders', async () => {
    const { worker, tasks } = queue('scanned');
    const files = range(12).map((n) => ({
      id: `file-${String(n)}`,
      input: 'file',
      onceForMs: 0,
      labels: { of: 'scan' },
    }));
    const scan = (set: typeof files) =>
      transaction?.((tx) => tasks.beginMany(set, { tx })) ?? tasks.beginMany(set);
    for (const count of [6, 12]) {
      const set = files.slice(0, count);
      const answers = await Promise.all([set, set.toReversed(), set].map(scan));
      expect(answers.flat().filter(({ created }) => created)).toHaveLength(count);
      await worker.drain();
    }
  });

  if (transaction === undefined) return;

  it.each([{}, { onceForMs: 0 }, { replace: true }])(
    'begins none of a batch whose conflict the caller catches before it commits: %j',
    async (options) => {
      const name = `caught-${Object.keys(options).join()}`;
      const [{ tasks, inputs }, other] = [queue(name), queue(`${name}-other`)];
      await other.tasks.begin({ id: `${name}-taken`, input: 'theirs' });
      await tasks.begin({ id: `${name}-twin`, input: 'earlier' });
      const batch = (...ids: string[]) =>
        ids.map((id) => ({ id: `${name}-${id}`, input: id, labels: { of: name }, ...options }));
      const code = await transaction(async (tx) => {
        await tasks.begin({ input: 'before', tx });
        const items = [{ input: 'unnamed' }, ...batch('a', 'twin', 'taken', 'z')];
        return tasks.beginMany(items, { tx }).catch(errorCode);
      });
      expect([code, await inputs(), await other.inputs()]).toEqual([
        'SAGA_CONFLICT',
        ['earlier', 'before'],
        ['theirs'],
      ]);
      await tasks.beginMany(batch('a', 'z'));
      expect(await inputs({ labels: { of: name } })).toEqual(['a', 'z']);
    },
  );

  it.each([{}, { onceForMs: 0 }])(
    'holds a waiting twin until the commit, and blocks no other begin: %j',
    async (options) => {
      const id = `held-${String('onceForMs' in options)}`;
      const { worker, tasks, ran } = queue(id);
      const twin = { id, input: 'twin', ...options };
      await tasks.begin({ id, input: 'waiting' });
      await transaction(async (tx) => {
        expect(await tasks.begin({ ...twin, tx })).toEqual({ id, created: false });
        expect(await transaction((other) => tasks.begin({ ...twin, tx: other }))).toEqual({
          id,
          created: false,
        });
        expect(await tasks.begin(twin)).toEqual({ id, created: false });
        await tasks.beginMany([twin, { id: `${id}!`, input: 'neighbour' }]);
        await worker.drain();
        expect(ran).toEqual(['neighbour']);
      });
      await worker.drain();
      expect(ran).toEqual(['neighbour', 'waiting']);
    },
  );

  it('replaces a twin that has ended since the snapshots of two transactions', async () => {
    const [{ worker, tasks }, drained] = [queue('stale'), deferred()];
    await tasks.begin({ id: 'stale', input: 'first' });
    let snapshots = 0;
    const request = () =>
      transaction(async (tx) => {
        await tasks.remove('stale-none', { tx });
        if (++snapshots === 2) await worker.drain().then(drained.resolve);
        await drained.promise;
        return (await tasks.begin({ id: 'stale', input: 'next', onceForMs: 0, tx })).created;
      });
    expect((await Promise.all([request(), request()])).sort()).toEqual([false, true]);
  });

  it('lets two transactions remove and begin neighbouring ids, whether those exist or not', async () => {
    const { tasks, inputs } = queue('moved');
    for (const expected of ['missing', 'removed']) {
      const [answers, both]: [string[], ReturnType<typeof deferred<void>>] = [[], deferred()];
      const move = (id: string) =>
        transaction(async (tx) => {
          if (answers.push(await tasks.remove(id, { tx })) === 2) both.resolve();
          await both.promise;
          await tasks.begin({ id, input: expected, labels: { [expected]: id }, tx });
        });
      await Promise.all(['moved-1', 'moved-2'].map(move));
      expect([answers, await inputs()]).toEqual([
        [expected, expected],
        [expected, expected],
      ]);
    }
    expect(await inputs({ labels: { missing: 'moved-1' } })).toEqual([]);
  });
}
