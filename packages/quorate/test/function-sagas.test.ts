import Database from 'better-sqlite3';
import { BranchRefused, defineSaga } from 'quorate';
import { testQuorate } from 'quorate/testing';
import { expect, it } from 'vitest';

it('runs function sagas, whose local steps publish an event only if they commit', async () => {
  const heard: unknown[] = [];
  const order = defineSaga('order', async (s, amount: number) => {
    await s.sleep('cooling off', 86_400_000);
    await s.transaction('confirm', {
      async run(tx) {
        await q.outbox.publish(tx, { topic: 'confirmed', payload: amount });
        if (amount > 100) throw new BranchRefused('too much');
      },
    });
  });
  await using q = await testQuorate({
    db: new Database(':memory:'),
    sagas: [order],
    events: { confirmed: ({ payload }) => void heard.push(payload) },
  });
  for (const input of [5, 500]) await q.coordinator.begin(order, { id: String(input), input });
  await q.drain();
  expect(heard).toEqual([]);
  await q.advance(86_401_000);
  expect(heard).toEqual([5]);
  expect((await q.coordinator.wait('500')).status).toBe('compensated');
});
