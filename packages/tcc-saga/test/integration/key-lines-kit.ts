// The tasks of a full key, which every store sets aside and wakes alike.
import { deferred, RetryAfterError } from '@quorate/runtime';
import { type AnyDefinition, type Coordinator, defineTask, taskClient } from '@quorate/tcc-saga';
import { expect, it, onTestFinished } from 'vitest';

const SOON = { timeout: 30_000 };
const HOUR_MS = 3_600_000;
const key = ({ input }: { input: string }) => input.slice(0, 1);
const names = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}${String(at)}`);

/** `open` makes a coordinator that is not started. */
export function testKeyLines(
  open: (options: {
    definitions: AnyDefinition[];
    pollMs: number;
    onError: (error: Error) => void;
  }) => Coordinator<never>,
): void {
  /** A queue with one slot for each first letter of an input. The task `a` holds its slot until `mayEnd`. */
  async function fullKey(name: string) {
    const [ran, errors, mayEnd] = [[] as string[], [] as Error[], deferred()];
    const run = async (input: string): Promise<void> => {
      ran.push(input);
      if (input === 'a') await mayEnd.promise;
      if (input === 'a fails') throw new RetryAfterError(HOUR_MS);
    };
    const task = defineTask(name, run, { concurrency: { limit: 1, key } });
    const worker = open({ definitions: [task], pollMs: 50, onError: (error) => errors.push(error) });
    onTestFinished(() => worker.close({ drainMs: 0 }));
    const tasks = taskClient(worker, task);
    const aside = async () =>
      (await tasks.list({ limit: 1_000 })).filter(({ waitsFor }) => waitsFor === 'limit');
    const item = (input: string) => ({ id: `${name} ${input}`, input });
    await tasks.begin(item('a'));
    await worker.start();
    await expect.poll(() => ran, SOON).toEqual(['a']);
    const untilAside = (count: number) => expect.poll(aside, SOON).toHaveLength(count);
    return { ran, errors, mayEnd, worker, tasks, run, item, aside, untilAside };
  }

  it('sets a backlog aside for less than ten minutes, and runs another key', async () => {
    const { ran, errors, worker, tasks, item, aside, untilAside } = await fullKey('flood');
    await tasks.beginMany([...names('a', 300), 'b'].map(item));
    await tasks.result('flood b');
    await untilAside(300);
    expect([ran, errors]).toEqual([['a', 'b'], []]);
    expect((await worker.queues()).find(({ name }) => name === 'flood')?.counts).toMatchObject({
      blocked: 300,
      ready: 0,
      scheduled: 0,
    });
    await tasks.begin({ ...item('c'), delayMs: 600_000 });
    const latestMs = Math.max(...(await aside()).map(({ nextAttemptAt }) => Number(nextAttemptAt)));
    expect(latestMs).toBeLessThan(Number((await tasks.read('flood c'))?.nextAttemptAt));
  });

  it('wakes the tasks of a key by priority and in their order', async () => {
    const { ran, errors, mayEnd, tasks, item, untilAside } = await fullKey("it's ü? in order");
    await tasks.begin({ ...item('a low'), priority: 'low', labels: { waitsFor: 'ü 😀' } });
    await tasks.beginMany(names('a', 12).map(item));
    await tasks.begin({ ...item('a high'), priority: 'high' });
    await untilAside(14);
    mayEnd.resolve();
    await tasks.result(item('a low').id);
    expect([ran, errors]).toEqual([['a', 'a high', ...names('a', 12), 'a low'], []]);
    expect((await tasks.read(item('a low').id))?.labels).toEqual({ waitsFor: 'ü 😀' });
  });

  it('wakes no task that has left its line, and shortens no delay', async () => {
    const { ran, mayEnd, tasks, item, untilAside } = await fullKey('left');
    const cancelled = names('a', 20);
    await tasks.beginMany([...cancelled, 'a fails', 'a replaced', 'a reused', 'a next', 'a last'].map(item));
    await untilAside(25);
    for (const input of cancelled) await tasks.cancel(item(input).id);
    await tasks.begin({ ...item('a replaced'), replace: true, delayMs: HOUR_MS });
    await tasks.remove('left a reused');
    await tasks.begin({ ...item('a reused'), delayMs: HOUR_MS });
    mayEnd.resolve();
    await tasks.result('left a last');
    expect(ran).toEqual(['a', 'a fails', 'a next', 'a last']);
    const waits = async () => (await tasks.list({ status: 'waiting' })).map(({ waitsFor }) => waitsFor);
    await expect.poll(waits, SOON).toEqual(['retry', 'time', 'time']);
  });

  it('ends a task in a line at its deadline', async () => {
    const { ran, worker, run, item } = await fullKey('late');
    const hurried = defineTask('late', run, { version: 2, deadlineMs: 300, concurrency: { limit: 1, key } });
    const tasks = taskClient(worker, worker.register(hurried));
    await tasks.beginMany(names('a', 3).map(item));
    await expect(tasks.result('late a2')).rejects.toThrow('deadlineMs');
    expect(ran).toEqual(['a']);
  });

  it('leaves a line to the drain of another process, which follows a pause and a raised limit', async () => {
    const ran: string[] = [];
    const processWith = (limit: number) => {
      const task = defineTask('raised', (input: string) => void ran.push(input), {
        rateLimit: { limit, perMs: HOUR_MS, key },
      });
      const worker = open({ definitions: [task], pollMs: 50, onError: () => undefined });
      onTestFinished(() => worker.close({ drainMs: 0 }));
      return { worker, tasks: taskClient(worker, task) };
    };
    const [before, after] = [processWith(1), processWith(3)];
    await before.tasks.beginMany(names('a', 5).map((input) => ({ input })));
    await before.worker.drain();
    await after.tasks.pause();
    await after.worker.drain();
    expect(ran).toEqual(['a0']);
    await after.tasks.resume();
    await after.worker.drain();
    expect(ran).toEqual(['a0', 'a1', 'a2']);
  });
}
