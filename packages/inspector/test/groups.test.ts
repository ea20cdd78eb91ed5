import { groupPanel } from '@quorate/inspector/groups';
import { memoryBroker } from '@quorate/brokers';
import { expect, it } from 'vitest';

it('says why a group cannot be read, and counts the lag of the others', async () => {
  await using broker = memoryBroker();
  await broker.declare(['placed'], 'mailer');
  const panel = groupPanel(broker, {
    groups: ['mailer', 'mailr'].map((name) => ({ name, topics: ['placed'] })),
  });
  expect((await panel.read({ limit: 10 })).rows.map(({ cells }) => cells)).toMatchObject([
    { state: 'caught up' },
    { state: 'unknown', reason: expect.stringContaining('no group "mailr"') as string },
  ]);
  expect(await panel.measure?.()).toEqual({ 'Lag of consumers, messages': 0 });
});

it('lists a dead letter whose payload is nested too deeply beside the others', async () => {
  const payloads = [JSON.parse('['.repeat(50_000) + ']'.repeat(50_000)), { price: 7 }];
  const letters = payloads.map((payload, at) => ({
    id: String(at),
    topic: 'placed',
    key: 'k',
    payload,
    headers: {},
    reason: 'refused',
    createdAt: 0,
  }));
  const source = {
    group: () => ({ lag: () => Promise.resolve(0), listDead: () => Promise.resolve(letters) }),
  };
  const panel = groupPanel(source, { groups: [{ name: 'mailer', topics: ['placed'] }] });
  const { rows } = await panel.read({ limit: 10, filters: { show: 'dead' } });
  expect(rows.map(({ detail }) => detail)).toEqual([
    expect.stringContaining('too deeply'),
    '{\n  "price": 7\n}',
  ]);
});
