import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it, vi } from 'vitest';
import { readerSettings } from '../src/changes/pg-changes-settings.js';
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

it('a check leaves the client of the stream alone if connect has only that one', async () => {
  const runtime = createVirtualRuntime();
  const client = {
    replication: 'database',
    on: vi.fn(),
    connect: vi.fn(() => Promise.reject(new Error('Client has already been connected'))),
    end: vi.fn(() => Promise.resolve()),
  };
  const connect = vi.fn(() => client as never);
  const settings = readerSettings({ slot: 'shop', publication: 'shop', connect, runtime });
  settings.connect();
  const onShutdown = vi.fn();
  const watch = new ShutdownWatch(
    { ...settings, signal: new AbortController().signal },
    { isPaused: () => false, onShutdown },
  );
  watch.noteLateChange();
  await runtime.advance(3_000);
  expect(connect).toHaveBeenCalledTimes(2);
  for (const call of [client.connect, client.end, onShutdown]) expect(call).not.toHaveBeenCalled();
});
