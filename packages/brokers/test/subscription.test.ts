import { createBroker, memoryBroker, type ReceivedMessage } from '@quorate/brokers';
import type { PayloadSchema } from '@quorate/outbox';
import { deferred, type Runtime, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';
import { message, NEVER } from './integration/broker-messages.js';

const trimmed: PayloadSchema<string> = {
  '~standard': {
    version: 1,
    vendor: 'tests',
    validate: (value) =>
      typeof value === 'string' ? { value: value.trim() } : { issues: [{ message: 'no text' }] },
  },
};

it('a payload against its schema goes to the chosen dead letters at once, and no handler sees it', async () => {
  await using broker = memoryBroker({ onError: () => undefined });
  const [handled, dead] = [deferred<ReceivedMessage>(), deferred<ReceivedMessage>()];
  await broker.subscribe(['t'], 'g', handled.resolve, { schemas: { t: trimmed }, deadLetter: 'review' });
  await broker.subscribe(['review'], 'review', dead.resolve);
  await broker.publish([message('t', 'k', 1), message('t', 'k', ' fits ')], NEVER);
  expect(await handled.promise).toMatchObject({ payload: 'fits' });
  const { payload, headers } = await dead.promise;
  expect([payload, headers['dead-letter-attempts']]).toEqual([1, '1']);
  expect(headers['dead-letter-reason']).toContain('does not fit its schema');
});

it('runs as many handlers at a time as its concurrency, and no more', async () => {
  // Time stands still, so that no handler counts as slow.
  const runtime: Runtime = {
    ...systemRuntime,
    monotonic: () => 0,
    setTimer: () => systemRuntime.setTimer(0, () => undefined),
  };
  await using broker = memoryBroker({ runtime });
  const go = deferred();
  const handlers = { open: 0, most: 0, done: 0 };
  const handler = async (): Promise<void> => {
    handlers.most = Math.max(handlers.most, ++handlers.open);
    await go.promise;
    handlers.open--;
    handlers.done++;
  };
  await broker.subscribe(['t'], 'g', handler, { concurrency: 3 });
  await broker.publish(
    Array.from({ length: 10 }, (_, n) => message('t', `k${n}`, n)),
    NEVER,
  );
  await expect.poll(() => handlers.open).toBeGreaterThanOrEqual(3);
  go.resolve();
  await expect.poll(() => handlers.done).toBe(10);
  expect(handlers.most).toBe(3);
});

it('refuses to subscribe to its own dead letters, where a failing message would circle forever', async () => {
  await using broker = memoryBroker();
  await expect(broker.subscribe(['t', 'g.dead'], 'g', () => undefined)).rejects.toMatchObject({
    code: 'INVALID_OPTION',
    message: expect.stringContaining('deadLetter') as string,
  });
});

it('refuses a localConcurrency that it cannot honour', async () => {
  await using broker = memoryBroker();
  const subscribe = (localConcurrency) => broker.subscribe(['t'], 'g', () => undefined, { localConcurrency });
  await expect(subscribe(3)).rejects.toThrow('localConcurrency must be an object');
  await expect(subscribe({ t: 0 })).rejects.toThrow('localConcurrency.t must be an integer');
  await expect(subscribe({ u: 1 })).rejects.toThrow(/a topic of this subscription: t, got "u"/);
  const subscription = await subscribe({ t: 1 });
  expect(() => subscription.setLocalConcurrency('u', 1)).toThrow('a topic of this subscription');
});

it('fails an attempt that the broker has taken back three times while its handler ran', async () => {
  const runtime = createVirtualRuntime();
  const [errors, attempts] = [[], []];
  const idle = () => Promise.resolve();
  let deliver, lease;
  const consume = (request) => {
    ({ deliver } = request);
    return Promise.resolve({ stop: idle, close: idle });
  };
  const broker = createBroker(
    {
      name: 'Stub',
      capabilities: { order: 'group', maxBytes: 100 },
      publish: idle,
      declare: idle,
      close: idle,
      consume,
    },
    { runtime, onError: ({ cause }) => errors.push(cause) },
  );
  await broker.subscribe(['t'], 'g', (received) => {
    if (attempts.push(received.attempts) <= 3) lease.abort(new Error('the lease is over'));
  });
  const record = { id: 'm', topic: 't', key: 'k', payload: '1', headers: {}, createdAt: 0 };
  for (let deliveries = 0; deliveries < 4; deliveries++) {
    const { signal } = (lease = new AbortController());
    deliver({ record, signal, acknowledge: () => signal.throwIfAborted() });
    await runtime.advance(1_000);
  }
  expect([attempts, errors]).toMatchObject([[0, 0, 0, 1], [{ code: 'HANDLER_INTERRUPTED' }]]);
});
