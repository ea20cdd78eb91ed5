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
