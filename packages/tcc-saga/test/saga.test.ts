import { createCoordinator, memoryStore, saga, tccSagaEvents } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

const done = { run: () => 1, compensate: 'none' } as const;

it('names what is wrong with a definition', () => {
  const order = saga('order').step('a', done);
  expect(() => order.step('a', done)).toThrow(/a name that no other step of this saga has/);
  expect(() => order.step('b.c', done)).toThrow(/a letter and up to/);
  expect(() => order.step('b', { run: () => 1 })).toThrow(/b\.compensate.*only the pivot/);
  expect(() => order.step('pivot', { run: () => 1, pivot: true }).step('c', { run: () => 2 })).not.toThrow();
  expect(() => order.parallel((branch) => [branch.step('b', done), branch.step('b', done)])).toThrow(/name/);
  expect(() => order.parallel((branch) => [branch.step('b', { run: () => 1, pivot: true })])).toThrow(
    /outside of parallel branches/,
  );
  expect(() => order.parallel(() => [saga('other').step('b', done)])).toThrow(
    /continuations of its argument/,
  );
  expect(() => createCoordinator({ db: memoryStore(), definitions: [saga('empty')] })).toThrow(
    /at least one step/,
  );
});

it('is stuck with the size of a result that is too large', async () => {
  const order = saga('order').step('a', {
    run: () => 'x'.repeat(2_000_000),
    compensate: 'none',
    retry: { attempts: 1 },
  });
  const coordinator = createCoordinator({
    db: memoryStore(),
    definitions: [order],
    onError: () => undefined,
  });
  const { id } = await coordinator.begin(order, { input: null });
  await coordinator.drain();
  const found = await coordinator.status(id);
  expect(found?.status).toBe('stuck');
  expect(found?.steps['a']?.error).toMatch(/the result of step a .*2000002/);
  await coordinator.close();
});

it('hears a signal that comes while the step before the wait is being written down', async () => {
  const order = saga('order').step('a', done).waitFor('approval');
  const coordinator = createCoordinator({ db: memoryStore(), definitions: [order] });
  coordinator.start();
  const stop = tccSagaEvents.step.subscribe(({ point, id, definition }) => {
    if (definition === 'order' && point === 'deciding') void coordinator.signal(id, 'approval', 'anna');
  });
  const { id } = await coordinator.begin(order, { input: null });
  expect(await coordinator.wait(id, { timeoutMs: 10_000 })).toMatchObject({ outputs: { approval: 'anna' } });
  stop();
  await coordinator.close();
});
