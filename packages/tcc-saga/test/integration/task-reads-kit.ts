// The tests of reading tasks that each store must pass.
import { deferred } from '@quorate/runtime';
import { type Coordinator, declareTask, defineTask, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

/** `open` makes a coordinator that is not started, has long leases, and closes after the test. */
export function testTaskReads<Tx>(open: () => Coordinator<Tx>): void {
  it('shows that a running task was asked to cancel, until it has ended', async () => {
    const [worker, started, finish] = [open(), deferred(), deferred()];
    worker.register(
      defineTask('reindex', () => {
        started.resolve();
        return finish.promise;
      }),
    );
    const [tasks, id] = [taskClient(open(), declareTask('reindex')), 'reindex/1'];
    async function expectShown(fields: object): Promise<void> {
      expect([await tasks.read(id), ...(await tasks.list())]).toMatchObject([fields, fields]);
    }
    await tasks.begin({ id, input: null });
    const drained = worker.drain();
    await started.promise;
    await tasks.begin({ id, input: null, labels: { type: 'cancel' }, replace: true });
    await expectShown({ status: 'running', cancelRequested: false });
    await tasks.cancel(id);
    await expectShown({ status: 'running', cancelRequested: true });
    finish.resolve();
    await drained;
    await expectShown({ status: 'completed', cancelRequested: false });
    await tasks.begin({ id, input: null, onceForMs: 0 });
    await expectShown({ status: 'waiting', cancelRequested: false });
  });

  it('shows the maxAttempts that was given to begin', async () => {
    const [tasks, given] = [taskClient(open(), declareTask('limited')), [3, Infinity, undefined]];
    await tasks.beginMany(
      given.map((maxAttempts) => ({ id: `max/${String(maxAttempts)}`, input: null, maxAttempts })),
    );
    expect((await tasks.list()).map(({ maxAttempts }) => maxAttempts)).toEqual(given);
    expect(await tasks.read('max/3')).toMatchObject({ maxAttempts: 3 });
  });
}
