import { defineSaga, type SagaContext } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';
import { fleet } from './support.js';

const MINUTE = 60_000;

async function duringOutage(options: { retry?: { attempts: number; compensationAttempts: number } }) {
  const stock = { isDown: true };
  const call = () => {
    if (stock.isDown) throw Object.assign(new Error('connect failed'), { code: 'ECONNREFUSED' });
  };
  const order = defineSaga('order', (s) => s.step('reserve', { run: call, compensate: call, ...options }));
  const world = fleet(order);
  await world.start({ pollMs: 10_000 }).begin(order, { id: 'it', input: null });
  return { ...world, stock };
}

it('is stuck after about 35 minutes without its participant, until somebody retries it', async () => {
  const { after, client, stock } = await duringOutage({});
  expect((await after(30 * MINUTE)).status).not.toBe('stuck');
  expect((await after(12 * MINUTE)).status).toBe('stuck');
  stock.isDown = false;
  expect((await after(30 * MINUTE)).status).toBe('stuck');
  await client.retry('it');
  expect((await after(2 * MINUTE)).status).toBe('compensated');
});

it('waits longer with more attempts', async () => {
  const { after, stock } = await duringOutage({ retry: { attempts: 10_000, compensationAttempts: 10_000 } });
  expect((await after(60 * MINUTE)).status).toBe('running');
  stock.isDown = false;
  expect((await after(2 * MINUTE)).status).toBe('completed');
});

it.each([1, 2, 100])('prunes a loop by the end of its last run, in batches of %i', async (batchSize) => {
  const loop = defineSaga('loop', async (s: SagaContext, left: number) => {
    await s.sleep('rest', 31 * MINUTE);
    return left > 0 ? s.continueAs(left - 1) : 'closed';
  });
  const { start, client, runtime } = fleet(loop);
  const begin = () => client.begin(loop, { dedupeKey: 'checkout', input: 3 });
  const prune = () => client.prune({ olderThanMs: 30 * MINUTE, batchSize });
  const { id } = await begin();
  start({ pollMs: MINUTE });
  await runtime.advance(4 * 31 * MINUTE + 10 * MINUTE);
  expect(await prune()).toBe(0);
  expect(await client.wait(id)).toMatchObject({ result: 'closed' });
  expect(await begin()).toMatchObject({ id, created: false });
  await runtime.advance(30 * MINUTE);
  expect(await prune()).toBe(4);
  expect(await begin()).toMatchObject({ created: true });
});
