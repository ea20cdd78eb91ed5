import { createBroker } from '@quorate/brokers';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it, vi } from 'vitest';

it('closes in time, and says so, when its driver never answers', async () => {
  const runtime = createVirtualRuntime({ seed: 1 });
  const never = (): Promise<never> => deferred<never>().promise;
  const consumer = { stop: never, close: vi.fn(never) };
  const onError = vi.fn();
  const broker = createBroker(
    {
      name: 'Silent',
      capabilities: { order: 'group', maxBytes: 100 },
      publish: never,
      declare: () => Promise.resolve(),
      consume: () => Promise.resolve(consumer),
      close: never,
    },
    { runtime, onError },
  );
  await broker.subscribe(['placed'], 'mailer', () => undefined);
  const closed = broker.close({ drainMs: 1_000 });
  await runtime.advance(2_000);
  await closed;
  expect(consumer.close).toHaveBeenCalledOnce();
  expect(onError).toHaveBeenCalledTimes(2);
});
