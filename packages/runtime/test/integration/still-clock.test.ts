// @tier slow
import { spawnSync } from 'node:child_process';
import { startLoop, unstoppableDeadline, yieldIfDue } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it('a part that stops leaves no timer of a paged call behind', async () => {
  const runtime = createVirtualRuntime();
  const loop = startLoop({
    runtime,
    what: 'polling',
    report: () => undefined,
    turnTimeoutMs: 1_000,
    turn: () => Promise.resolve(1_000),
  });
  await runtime.advance(100);
  await yieldIfDue(runtime);
  await loop.stop(1_000);
  expect(runtime.pendingTimers).toBe(0);
});

it('a process waits for a deadline on a clock that stands still, and then ends', () => {
  const program = `
    import { unstoppableDeadline } from '@quorate/runtime/internal';
    import { createVirtualRuntime } from '@quorate/runtime/virtual';
    const begin = () => unstoppableDeadline(createVirtualRuntime(), 5_000, new AbortController().signal);
    begin()[Symbol.dispose]();
    begin().signal.addEventListener('abort', () => console.log('passed'));`;
  const flags = ['--conditions=@quorate/source', '--import=tsx', '--input-type=module', '--eval', program];
  const ended = spawnSync(process.execPath, flags, { encoding: 'utf8', timeout: 120_000 });
  expect(ended).toMatchObject({ status: 0, stdout: 'passed\n' });
}, 150_000);

it('a virtual clock does not stand still while it runs the slow timers of one instant', async () => {
  const runtime = createVirtualRuntime();
  const cell = new Int32Array(new SharedArrayBuffer(4));
  for (let count = 0; count < 30; count++) runtime.setTimer(1, () => void Atomics.wait(cell, 0, 0, 2));
  using limit = unstoppableDeadline(runtime, 5_000, new AbortController().signal, { checks: 5, everyMs: 1 });
  await runtime.advance(2);
  expect(limit.signal.aborted).toBe(false);
});
