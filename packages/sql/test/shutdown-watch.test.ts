import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { ShutdownWatch } from '../src/changes/pg-shutdown-watch.js';

/** A watch beside a server that refuses connections, as in a smart shutdown and in a fast one. */
function stage() {
  const runtime = createVirtualRuntime();
  const stream = { isPaused: false, isEnded: false };
  const connectBeside = () => {
    throw Object.assign(new Error('the database system is shutting down'), {
      code: '57P03',
      severity: 'FATAL',
    });
  };
  const watch = new ShutdownWatch({ runtime, connectBeside, signal: new AbortController().signal } as never, {
    isPaused: () => stream.isPaused,
    onShutdown: () => (stream.isEnded = true),
  });
  return { runtime, stream, watch };
}

describe('while the server shuts down, a stream', () => {
  it.each([true, false])('that paused is ended only if it has not caught up: %s', async (isPaused) => {
    const { runtime, stream, watch } = stage();
    stream.isPaused = true;
    watch.checkSoon();
    await runtime.advance(1_000);
    stream.isPaused = isPaused;
    await runtime.advance(10_000);
    expect(stream.isEnded).toBe(isPaused);
  });

  it('whose changes come late is ended without a pause', async () => {
    const { runtime, stream, watch } = stage();
    watch.noteLateChange();
    await runtime.advance(3_000);
    expect(stream.isEnded).toBe(true);
  });
});
