import { createOutbox } from '@quorate/outbox';
import { expect, it } from 'vitest';
import { virtualDatabase } from './fuzz/virtual-database.js';

it('publishes a message with an unknown field, and warns of that field once', async () => {
  using world = await virtualDatabase(Date.UTC(2027, 0));
  const warnings: string[] = [];
  const outbox = createOutbox({ runtime: world.runtime, onError: ({ message }) => warnings.push(message) });
  const delayed = { topic: 't', payload: 1, waitMs: 5_000, unset: undefined };
  const received = { topic: 't', payload: 2, createdAt: 0, attempts: 0, partition: 0, seq: 1 };
  for (const message of [delayed, received, delayed])
    expect(await world.db.transaction((tx) => outbox.publish(tx, message))).toHaveLength(1);
  expect(warnings).toEqual([expect.stringMatching(/unknown field "waitMs".*deliverAt/)]);
});
