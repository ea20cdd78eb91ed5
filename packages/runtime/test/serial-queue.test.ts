import { expect, it } from 'vitest';
import { deferred } from '../src/scheduling/deferred.js';
import { SerialQueue } from '../src/scheduling/serial-queue.js';

it('runs one task at a time, and goes on after one that fails', async () => {
  const queue = new SerialQueue();
  const [began, outcome] = [deferred(), deferred()];
  const started: string[] = [];
  const first = queue.run(() => {
    started.push('first');
    began.resolve();
    return outcome.promise;
  });
  const firstEnded = queue.settled();
  const second = queue.run(() => started.push('second'));
  expect(started).toEqual([]);
  await began.promise;
  expect(started).toEqual(['first']);
  outcome.reject(new Error('refused'));
  await firstEnded;
  await expect(first).rejects.toThrow('refused');
  expect(await second).toBe(2);
});
