// The order of a line and its limits after a take-over, which every store keeps alike.
import { deferred, RetryAfterError, type Runtime, sleep, systemRuntime } from '@quorate/runtime';
import { type AnyDefinition, type Coordinator, defineTask, taskClient } from '@quorate/tcc-saga';
import { expect, it, onTestFinished } from 'vitest';

const SOON = { timeout: 30_000 };
const HOUR_MS = 3_600_000;
/** Stores keep whole milliseconds, and a worker only estimates the database's clock. */
const letTimesDiffer = () => sleep(systemRuntime, 200);
const names = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}${String(at)}`);

/** `open` makes a coordinator that is not started. */
export function testLineOrder(
  open: (options: {
    definitions: AnyDefinition[];
    pollMs: number;
    onError: () => void;
    runtime: Runtime;
  }) => Coordinator<never>,
): void {
  function workerWith(definition: AnyDefinition, runtime: Runtime = systemRuntime): Coordinator<never> {
    const worker = open({ definitions: [definition], pollMs: 50, onError: () => undefined, runtime });
    onTestFinished(() => worker.close({ drainMs: 0 }));
    return worker;
  }

  it.each([
    ['a poll', new RetryAfterError(1, { usesAttempt: false })],
    ['a failure whose step has moved to a page', new Error('long '.repeat(1_000))],
  ])('puts a task behind those that wait, and before later ones, after %s', async (name, error) => {
    const ran: string[] = [];
    const gates = { returns: deferred(), holds: deferred() };
    const run = async (input: string): Promise<void> => {
      const isFirst = ran.push(input) === 1;
      if (input === 'returns' || input === 'holds') await gates[input].promise;
      if (isFirst) throw error;
    };
    const task = defineTask(name, run, {
      concurrency: { limit: 1, key: () => 'tenant' },
      backoff: { minMs: 1, maxMs: 1 },
    });
    const worker = workerWith(task);
    const tasks = taskClient(worker, task);
    const begin = (inputs: string[]) => tasks.beginMany(inputs.map((input) => ({ input })));
    const untilParked = (count: number) =>
      expect.poll(() => tasks.count({ waitsFor: 'limit' }), SOON).toBe(count);

    await begin(['returns', 'holds', 'early']);
    await worker.start();
    await untilParked(2);
    await letTimesDiffer();
    gates.returns.resolve();
    await expect.poll(() => ran, SOON).toEqual(['returns', 'holds']);
    await untilParked(2);
    await letTimesDiffer();
    // These are more rows than a wake reads.
    await begin(names('late', 20));
    await untilParked(22);
    gates.holds.resolve();
    await expect.poll(() => ran, SOON).toHaveLength(24);
    expect(ran).toEqual(['returns', 'holds', 'early', 'returns', ...names('late', 20)]);
  });

  it('puts a delayed task behind those that were due before it', async () => {
    const ran: string[] = [];
    const drainWith = async (limit: number) => {
      const task = defineTask('delayed', (input: string) => void ran.push(input), {
        rateLimit: { limit, perMs: HOUR_MS, key: () => 'tenant' },
      });
      const worker = workerWith(task);
      await worker.drain();
      return { worker, tasks: taskClient(worker, task) };
    };
    const { worker, tasks } = await drainWith(1);
    const { id } = await tasks.begin({ input: 'delayed', delayMs: HOUR_MS });
    await tasks.beginMany([{ input: 'first' }, { input: 'second' }]);
    await worker.drain();
    await letTimesDiffer();
    await worker.retry(id);
    await worker.drain();
    for (const limit of [2, 3]) await drainWith(limit);
    expect(ran).toEqual(['first', 'second', 'delayed']);
  });

  it("orders delayed tasks by the database's clock, whatever their producers' clocks say", async () => {
    const ran: string[] = [];
    // With one slot, a claim sets the second task aside, and a scan the others.
    const taskWith = (limit: number) =>
      defineTask('wrong clocks', (input: string) => void ran.push(input), {
        rateLimit: { limit, perMs: HOUR_MS, key: () => 'tenant' },
        localConcurrency: 1,
      });
    const task = taskWith(1);
    const producer = (aheadMs: number) =>
      taskClient(workerWith(task, { ...systemRuntime, now: () => systemRuntime.now() + aheadMs }), task);
    await producer(HOUR_MS).beginMany([{ input: 'first' }, { input: 'ahead', delayMs: 1 }]);
    await letTimesDiffer();
    await producer(-HOUR_MS).beginMany([{ input: 'at once' }, { input: 'behind', delayMs: 1 }]);
    await letTimesDiffer();
    for (const limit of [1, 2, 3, 4]) await workerWith(taskWith(limit)).drain();
    expect(ran).toEqual(['first', 'ahead', 'at once', 'behind']);
  });

  it('wakes the first tasks of short and long lines together', async () => {
    const ran: string[] = [];
    const taskWith = (limit: number) =>
      defineTask('many lines', (input: string) => void ran.push(input), {
        rateLimit: { limit, perMs: HOUR_MS, key: ({ input }) => input.slice(0, 1) },
      });
    const inputs = (long: number) => [
      ...names('a', 2),
      ...names('b', long),
      ...names('c', 3),
      ...names('d', 3),
    ];
    const task = taskWith(1);
    const before = workerWith(task);
    await taskClient(before, task).beginMany(inputs(80).map((input) => ({ input })));
    await before.drain();
    await workerWith(taskWith(3)).drain();
    expect(ran.toSorted()).toEqual(inputs(3));
  });

  it('gives a key its own limit, and no more, in a line that another worker has left', async () => {
    const ran: string[] = [];
    const taskWith = (limit: number) =>
      defineTask('two limits', (user: string) => void ran.push(user), {
        rateLimit: [
          { limit, perMs: HOUR_MS, key: () => 'tenant' },
          { limit: 1, perMs: HOUR_MS, key: ({ input }) => input },
        ],
      });
    const task = taskWith(2);
    const before = workerWith(task);
    await taskClient(before, task).beginMany(['user0', ...names('user', 8)].map((input) => ({ input })));
    await before.drain();
    await workerWith(taskWith(5)).drain();
    expect(ran.toSorted()).toEqual(names('user', 5));
  });
}
