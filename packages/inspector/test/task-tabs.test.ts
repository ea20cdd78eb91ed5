// @tier slow
import { taskPanel } from '@quorate/inspector/sagas';
import { createCoordinator, defineTask, memoryStore, taskClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it('finds a retrying task and its cause in the middle of a long backlog', { timeout: 120_000 }, async () => {
  const delayMs = 3_600_000;
  const webhook = defineTask('webhook', () => Promise.reject(new Error('no answer')), {
    backoff: { minMs: delayMs, maxMs: delayMs, jitter: 'none' },
  });
  await using coordinator = createCoordinator({
    db: memoryStore(),
    definitions: [webhook],
    leaseMs: delayMs,
    onError: () => undefined,
  });
  const tasks = taskClient(coordinator, webhook);
  const addBacklog = (length: number) =>
    tasks.beginMany(Array.from({ length }, () => ({ input: null, delayMs })));
  await addBacklog(500);
  await tasks.begin({ id: 'flaky', input: null });
  await coordinator.drain();
  await addBacklog(10_100);

  const panel = taskPanel(coordinator);
  expect(await panel.read({ limit: 10, filters: { queue: 'webhook', state: 'retrying' } })).toMatchObject({
    rows: [{ id: 'flaky' }],
    next: undefined,
  });
  expect(await panel.report?.()).toMatchObject({ causes: [{ count: 1 }], problems: [{ id: 'flaky' }] });
});
