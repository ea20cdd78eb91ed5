// @tier slow
import { inspect } from 'node:util';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { quorate } from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { systemRuntime } from 'quorate/runtime';
import { expect, it, onTestFinished } from 'vitest';

/** A pool that reads the answer late whenever a statement carries `text`. Other connections see its rows meanwhile. */
function poolWithLateAnswers(url: string, text: string): pg.Pool {
  return new pg.Pool({ connectionString: url }).on('connect', (client) => {
    const { stream } = (client as unknown as pg.Client).connection;
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    client.query = ((...args: unknown[]) => {
      if (inspect(args, { depth: 4 }).includes(text)) {
        stream.pause();
        systemRuntime.setTimer(400, () => stream.resume());
      }
      return query(...args);
    }) as never;
  });
}

it('a drain handles the events that fill its backlog before their commit is answered', async () => {
  const db = poolWithLateAnswers((await freshDatabase('postgres')).url, 'cents');
  onTestFinished(() => db.end());
  const got: unknown[] = [];
  const shared = { db, broker: memoryBroker(), start: false };
  await using orders = await quorate({ ...shared, service: 'orders', publishes: ['price'] });
  await using stock = await quorate({
    ...shared,
    service: 'stock',
    maxBacklog: 1,
    subscribes: { price: (_, { payload }) => got.push(payload) },
  });
  const prices = [1, 2, 3].map((cents) => ({ cents }));
  const events = prices.map((payload) => ({ topic: 'price', key: 'lamp', payload }));
  await orders.db.transaction((tx) => orders.outbox.publish(tx, events));
  await orders.drain();

  await stock.drain();

  expect(got).toEqual(prices);
});
