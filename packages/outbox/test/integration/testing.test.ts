import { createOutbox } from '@quorate/outbox';
import { outboxSpy } from '@quorate/outbox/testing';
import { expect, it } from 'vitest';
import { useRelays } from './relay-fixture.js';

const fixture = useRelays();

interface Shop {
  'order.placed': { orderId: string; lines: { article: string; count: number }[]; address: { city: string } };
}

it('a test waits for an event by its topic and a part of its payload', async () => {
  const spy = outboxSpy<Shop>();
  const relay = fixture.relay({ publish: spy.publish as never });
  await relay.start();
  const waiting = spy.published('order.placed', { orderId: 'o-2' }, { timeoutMs: 60_000 });
  await fixture.database.db.transaction((tx) =>
    createOutbox<Shop>().publish(
      tx,
      ['o-1', 'o-2'].map((orderId) => ({
        topic: 'order.placed' as const,
        key: 'k',
        payload: { orderId, lines: [{ article: 'a', count: 1 }], address: { city: 'Łódź' } },
      })),
    ),
  );
  expect((await waiting).payload.orderId).toBe('o-2');
  const first = await spy.published('order.placed', {
    address: { city: 'Łódź' },
    lines: [{ article: 'a', count: 1 }],
  });
  expect(first.payload.orderId).toBe('o-1');
  await expect(spy.published('order.placed', { lines: [] }, { timeoutMs: 0 })).rejects.toMatchObject({
    code: 'NOT_PUBLISHED',
    message: expect.stringContaining('order.placed') as string,
  });
  spy.clear();
  expect(spy.messages).toEqual([]);
});
