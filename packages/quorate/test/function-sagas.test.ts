import Database from 'better-sqlite3';
import { BranchRefused, declareTask, defineSaga, defineTask, sagaClient, taskClient } from 'quorate';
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

it('runs the option tasks, and gives the client of a task or of its declaration', async () => {
  const declared = declareTask<number, number>('double');
  const double = defineTask(declared, (amount) => 2 * amount);
  await using q = await testQuorate({ db: new Database(':memory:'), tasks: [double] });
  await q.db.transaction((tx) => q.task(declared).beginMany([{ id: 'task', input: 4 }], { tx }));
  await q.drain();
  expect(await q.task(double).result('task')).toBe(8);
  for (const tasks of [{ double }, [declared], [defineSaga('order', () => Promise.resolve())]])
    await expect(testQuorate({ db: new Database(':memory:'), tasks: tasks as never })).rejects.toThrow(
      'defineTask',
    );
});

it('runs tasks and answers requests in a drain, and prunes them', async () => {
  const double = defineTask('double', (amount: number) => 2 * amount);
  const cart = defineSaga('cart', async (s) => {
    const { reply } = await s.receive('add');
    reply(await s.child('price', double, { input: 4 }));
    s.setState('priced');
  });
  await using q = await testQuorate({ db: new Database(':memory:'), sagas: [double, cart] });
  const [tasks, carts] = [taskClient(q.coordinator, double), sagaClient(q.coordinator, cart)];
  await q.db.transaction((tx) => tasks.begin({ id: 'task', input: 1, tx }));
  await q.coordinator.begin(cart, { id: 'cart', input: null, labels: { customer: '42' } });
  const reply = carts.request('cart', 'add', null);
  await q.drain();
  expect([await reply, await tasks.result('task'), (await carts.read('cart'))?.state]).toEqual([
    8,
    2,
    'priced',
  ]);
  expect(await q.coordinator.list({ labels: { customer: '42' } })).toHaveLength(2);
  await q.advance(31 * 86_400_000);
  await q.prune();
  expect((await q.db.query('select * from saga_instance_label')).rows).toEqual([]);
});
