// @tier slow
// Real relays on SQLite, in virtual time. The injected dialler makes streams in memory, so nothing is connected to.
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { createOutbox, createRelay, listDead } from '@quorate/outbox';
import { expect, it, onTestFinished } from 'vitest';
import { virtualDatabase } from '../../../outbox/test/fuzz/virtual-database.js';
import { createWebhookSecret, sendWebhooks, type SendWebhooksOptions } from '../../src/index.js';

const secret = createWebhookSecret();
const times = (count: number, endpoint: string): string[] => Array<string>(count).fill(endpoint);
const named = (count: number, kind: string): string[] =>
  Array.from({ length: count }, (_, index) => `${kind}-${index}`);

/** `answer` returns the status with any headers, or nothing for silence. */
async function stage(answer: (endpoint: string) => string | undefined) {
  const world = await virtualDatabase(Date.UTC(2027, 0, 1));
  onTestFinished(() => world[Symbol.dispose]());
  const { runtime, db } = world;
  const outbox = createOutbox({ runtime });
  const requests: string[] = [];
  const errors: string[] = [];
  const dial = (): Socket => {
    const socket = new Duplex({
      read() {},
      write(chunk, _, done) {
        const endpoint = /^POST \/(\S+)/.exec(String(chunk))?.[1] ?? '';
        requests.push(endpoint);
        const head = answer(endpoint);
        if (head !== undefined) runtime.setTimer(50, () => socket.push(`HTTP/1.1 ${head}\r\n\r\n`));
        done();
      },
    });
    queueMicrotask(() => socket.emit('connect'));
    return socket as unknown as Socket;
  };
  const sender = (options: Partial<SendWebhooksOptions> = {}) =>
    sendWebhooks({
      endpoint: (id) => ({ url: `http://hooks.test/${id}`, secret }),
      resolve: () => Promise.resolve(['11.0.0.1']),
      dial,
      db,
      runtime,
      ...options,
    });
  return {
    ...world,
    requests,
    errors,
    sender,
    start: () =>
      createRelay({
        db,
        runtime,
        publish: { webhook: sender() },
        onError: ({ message }) => errors.push(message),
      }).start(),
    publish: (endpoints: string[], more = {}) =>
      db.transaction((tx) =>
        outbox.publish(
          tx,
          endpoints.map((endpoint) => ({ topic: 'webhook', payload: {}, headers: { endpoint }, ...more })),
        ),
      ),
    pending: async () => (await outbox.status(db)).pending,
    /** One attempt without a relay, and its outcome. */
    attempt: (by: ReturnType<typeof sender>, id: string, createdAt = runtime.now()) => {
      const message = { id, topic: 'webhook', key: id, payload: {}, headers: { endpoint: 'a' }, createdAt };
      return Promise.resolve(
        by.handle({ ...message, attempts: 0, partition: 0, seq: 1 }, new AbortController().signal),
      ).catch((error: unknown) => error);
    },
  };
}

it('an endpoint rests after a 429 in all processes, until one trial has passed', async () => {
  let head = '429\r\nRetry-After: 20';
  const { runtime, start, publish, requests, pending, errors } = await stage(() => head);
  await start();
  await publish(times(15, 'a'));
  await runtime.advance(2_000);
  await start();
  await runtime.advance(10_000);
  await publish(times(15, 'a'));
  await runtime.advance(7_000);
  expect(requests).toHaveLength(4);
  await runtime.advance(20_000);
  expect(requests).toHaveLength(5);
  head = '200';
  await runtime.advance(20_000);
  expect([requests.length, await pending(), errors.length]).toEqual([35, 0, 5]);
});

it('a silent endpoint gets one trial at a time, after rests that double', async () => {
  const { runtime, sender, attempt, requests } = await stage(() => undefined);
  const [here, there] = [sender(), sender()];
  await Promise.all([attempt(here, 'first'), runtime.advance(15_000)]);
  for (const restMs of [5_000, 10_000, 20_000]) {
    expect(await attempt(there, 'waits')).toMatchObject({ retryAfterMs: restMs, usesAttempt: false });
    await runtime.advance(restMs);
    await Promise.all([
      ...[here, there, there].map((by) => attempt(by, String(restMs))),
      runtime.advance(15_000),
    ]);
  }
  expect(requests).toHaveLength(4);
});

it('the trial of a process that hangs passes to another', async () => {
  const heads = ['429', undefined, '200'];
  const { runtime, sender, attempt, requests } = await stage(() => heads.shift());
  await Promise.all([attempt(sender(), 'first'), runtime.advance(6_000)]);
  void attempt(sender({ runtime: { ...runtime, setTimer: () => ({ cancel() {} }) } }), 'lost');
  await runtime.advance(19_000);
  expect(await attempt(sender(), 'early')).toMatchObject({ usesAttempt: false });
  await runtime.advance(2_000);
  const [outcome] = await Promise.all([attempt(sender(), 'next'), runtime.advance(100)]);
  expect([outcome, requests.length]).toEqual([undefined, 3]);
});

it('a webhook that has waited for longer than all its attempts would take is a dead letter', async () => {
  const { runtime, sender, attempt } = await stage(() => '429\r\nRetry-After: 86400');
  const [by, createdAt] = [sender(), runtime.now()];
  const codes = [];
  for (let day = 0; day < 7; day++) {
    await Promise.all([attempt(by, 'trial'), runtime.advance(100)]);
    codes.push(((await attempt(by, 'old', createdAt)) as { code: string }).code);
    expect(await attempt(by, 'new')).toMatchObject({ usesAttempt: false });
    await runtime.advance(86_400_000);
  }
  expect(codes).toEqual([...times(6, 'RETRY_AFTER'), 'NON_RETRYABLE']);
});

it('an endpoint that was repaired after a 410 gets the later webhooks of its key', async () => {
  const heads = ['410'];
  const { runtime, db, start, publish, requests } = await stage(() => heads.pop() ?? '200');
  await publish(times(6, 'a'), { key: 'a' });
  await start();
  await runtime.advance(5_000);
  expect([requests.length, (await listDead(db)).length]).toEqual([6, 1]);
});

it('a thousand dead endpoints delay a healthy one by less than two seconds', async () => {
  const { runtime, start, publish, requests } = await stage((endpoint) =>
    endpoint === 'healthy' ? '200' : undefined,
  );
  await publish(['healthy']);
  await start();
  await runtime.advance(1_000);
  await publish(named(1_000, 'dead'));
  for (let round = 0; round < 3; round++) {
    requests.length = 0;
    await publish(times(4, 'healthy'));
    await runtime.advance(1_999);
    expect([round, requests.filter((endpoint) => endpoint === 'healthy').length]).toEqual([round, 4]);
  }
}, 240_000);

it('new endpoints behind a jam get their webhooks', async () => {
  const { runtime, start, publish, pending } = await stage((endpoint) =>
    endpoint.startsWith('new') ? '200' : undefined,
  );
  await publish(named(30, 'dead'));
  await start();
  await runtime.advance(1_500);
  await publish(named(100, 'new'));
  await runtime.advance(10_000);
  expect(await pending()).toBe(30);
});
