// The rate limits of steps on real servers, with only the tables of this package.
import { createCoordinator, saga } from '@quorate/tcc-saga';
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
