// @tier slow
// The rate limits of steps on real servers, with only the tables of this package.
import { createCoordinator, defineSaga, saga } from '@quorate/tcc-saga';
import { expect, it, onTestFinished } from 'vitest';
import { sagaServer } from './support.js';

const HOUR = 3_600_000;

it('a step does not wait behind sagas that were cancelled', async () => {
  const server = await sagaServer('postgres');
  onTestFinished(() => server.drop());
  const rateLimit = { name: 'partner', limit: 1, perMs: HOUR };
  const call = saga('call').step('call', { run: () => 0, compensate: 'none', rateLimit });
  await using coordinator = createCoordinator({ db: server.db, definitions: [call] });
  for (let n = 0; n < 10; n++) await coordinator.begin(call, { input: null });
  await coordinator.drain();
  for (const { id } of await coordinator.list({ unfinished: true })) await coordinator.cancel(id);
  const { id } = await coordinator.begin(call, { input: null });
  await coordinator.drain();
  const { nextRunAt, createdAt } = (await coordinator.status(id)) ?? {};
  expect(Number(nextRunAt) - Number(createdAt)).toBeLessThan(2 * HOUR);
});

it.each(['declared', 'function'])(
  'the pivot of a cancelled %s saga is in doubt only if it can have been due',
  async (kind) => {
    const server = await sagaServer('postgres');
    onTestFinished(() => server.drop());
    const charge = { run: () => 0, pivot: true, rateLimit: { name: 'bank', limit: 1, perMs: HOUR } } as const;
    const order =
      kind === 'declared'
        ? saga<null>('order').step('charge', charge)
        : defineSaga('order', (s) => s.step('charge', charge));
    await using coordinator = createCoordinator({ db: server.db, definitions: [order] });
    for (const id of ['first', 'waiting', 'retried']) {
      await coordinator.begin(order, { id, input: null });
      await coordinator.drain();
    }
    await coordinator.retry('retried');
    for (const id of ['waiting', 'retried']) await coordinator.cancel(id);
    // This is what a process leaves behind that claims the sagas and dies.
    await server.db.query('update saga_instance set attempts = attempts + 1, fence = fence + 1');
    await coordinator.drain();
    expect(await coordinator.status('waiting')).toMatchObject({ status: 'compensated' });
    expect(await coordinator.status('retried')).toMatchObject({
      status: 'running',
      steps: { charge: { unsure: true } },
    });
  },
);

it.each(['postgres', 'mysql'] as const)(
  'two coordinators on %s share the rate limit of a step, and the other sagas wait without an attempt',
  async (kind) => {
    const server = await sagaServer(kind);
    const tenants: string[] = [];
    const book = saga<{ tenant: string }>('book').step('call', {
      run: ({ input }) => tenants.push(input.tenant),
      compensate: 'none',
      retry: { attempts: 1 },
      rateLimit: { name: 'partner', limit: 2, perMs: HOUR, key: ({ input }) => input.tenant },
    });
    const open = () => createCoordinator({ db: server.db, definitions: [book] });
    const coordinators = [open(), open()] as const;
    onTestFinished(async () => {
      await Promise.all(coordinators.map((coordinator) => coordinator.close()));
      await server.drop();
    });
    for (const coordinator of coordinators) {
      for (const tenant of ['big', 'big', 'big', 'small'])
        await coordinator.begin(book, { input: { tenant } });
      await coordinator.drain();
    }
    expect(tenants.toSorted()).toEqual(['big', 'big', 'small', 'small']);
    const statuses = (await coordinators[0].list()).map(({ status }) => status);
    expect(statuses.toSorted().join()).toBe(`${'completed,'.repeat(4)}running,running,running,running`);
  },
  120_000,
);
