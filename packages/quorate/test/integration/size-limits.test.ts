// Each limit of size refuses a value that is far too large without reading all of it.
import { openConfig } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createBroker } from '@quorate/brokers';
import { memoryStore, replicate } from '@quorate/replication-adapters';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import Database from 'better-sqlite3';
import { declareTask, defineSaga } from 'quorate';
import { testQuorate } from 'quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const MIB = 2 ** 20;
const LARGE = {
  'a Buffer': () => Buffer.alloc(10 * MIB),
  'a typed array': () => new Float32Array(2 * MIB),
  'a long string': () => 'x'.repeat(10 * MIB),
  'a long array': () => Array.from({ length: 2 * MIB }).fill(0),
  'many strings': () => Array.from({ length: 1_000 }).fill('x'.repeat(10_000)),
};

it.each(Object.entries(LARGE))('%s is refused before what follows it is read', async (_, make) => {
  let reads = 0;
  const last = Object.defineProperty({}, 'name', { get: () => ++reads, enumerable: true });
  const value = { file: make(), last };
  const order = defineSaga('order', (s) => s.waitFor('payment'));
  const q = await testQuorate({ db: new Database(':memory:'), sagas: [order], schedules: true });
  onTestFinished(() => q.close());
  const schemas = { value: z.unknown().optional() };
  await using config = await openConfig({ backend: memoryBackend(), namespace: 'shop', schemas });
  const transport = createTransport(createMemoryNetwork().link('a'));
  const options = { members: ['a'], transport, store: memoryStore() };
  await using replica = await replicate({ mode: 'primary', ...options });
  const idle = () => Promise.resolve();
  const driver = { name: 'Idle', capabilities: { maxBytes: MIB }, publish: idle, close: idle };
  await using broker = createBroker(driver as never, { onError: () => undefined });
  const event = { topic: 'uploaded', payload: value };
  await q.coordinator.begin(order, { id: 'waiting', input: null });

  for (const [code, call] of [
    ['INVALID_OPTION', () => q.task(declareTask('thumbnail')).begin({ input: value })],
    ['INVALID_OPTION', () => q.coordinator.begin(order, { input: value })],
    ['INVALID_OPTION', () => q.coordinator.signal('waiting', 'payment', value)],
    ['MESSAGE_TOO_LARGE', () => q.db.transaction((tx) => q.outbox.publish(tx, event))],
    ['MESSAGE_TOO_LARGE', () => q.schedules.set('a', { everyMs: 60_000, event })],
    ['MESSAGE_TOO_LARGE', () => q.schedules.set('a', { everyMs: 60_000, saga: order, input: value })],
    ['INVALID_OPTION', () => config.publish({ value })],
    ['INVALID_OPTION', () => config.saveDraft('next', { value })],
    ['TOO_LARGE', async () => replica.write('a', value)],
  ] as const) {
    await expect(call(), String(call)).rejects.toMatchObject({
      code,
      message: expect.stringContaining('bytes'),
    });
    expect(reads, String(call)).toBe(0);
  }
  const message = { ...event, id: 'a', key: 'a', headers: {}, createdAt: 0 };
  const outcomes = await broker.publish([message], new AbortController().signal);
  expect([outcomes, reads]).toMatchObject([[{ failed: { code: 'MESSAGE_TOO_LARGE' } }], 0]);
});
