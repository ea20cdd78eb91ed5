import { sleep } from '@quorate/runtime';
import { defineSaga, type SagaContext } from '@quorate/tcc-saga';
import { describe, expect, it } from 'vitest';
import { fleet, refuse } from './support.js';

const WHILE_MS = 90_000;
const pay = (s: SagaContext) => s.step('pay', { run: () => 1, pivot: true });
const limit = (s: SagaContext) => s.sleep('limit', 500);

async function begin(body: (s: SagaContext) => Promise<unknown>) {
  const definition = defineSaga('it', body);
  const world = fleet(definition);
  const worker = world.start();
  await worker.begin(definition, { id: 'it', input: 0 });
  return { ...world, worker };
}

type Race = (s: SagaContext, invoice: () => Promise<unknown>) => Promise<unknown>;

describe.each<[string, Race]>([
  ['s.race', (s, invoice) => pay(s).then(() => s.race({ invoice: invoice(), late: limit(s) }))],
  ['Promise.race', (s, invoice) => pay(s).then(() => Promise.race([invoice(), limit(s)]))],
  [
    's.race, having begun before the pivot',
    (s, invoice) => {
      const begun = invoice();
      return pay(s).then(() => s.race({ begun, late: limit(s) }));
    },
  ],
  [
    'Promise.race, having begun before the pivot',
    (s, invoice) => {
      const begun = invoice();
      return pay(s).then(() => Promise.race([begun, limit(s)]));
    },
  ],
])('after the pivot, a step that loses %s', (_, race) => {
  it('keeps the saga from completing until it has succeeded, also after a take-over', async () => {
    let [isLocked, invoices] = [true, 0];
    const run = (): number => (isLocked ? refuse() : ++invoices);
    const { after, worker, start, runtime } = await begin(async (s) => {
      await race(s, () => s.step('invoice', { run: () => sleep(runtime, 100).then(run) }));
    });
    expect((await after(WHILE_MS)).status).toBe('running');
    void worker.close();
    start();
    expect((await after(WHILE_MS)).status).toBe('running');
    isLocked = false;
    expect([(await after(WHILE_MS)).status, invoices]).toEqual(['completed', 1]);
  });
});

it.each<[string, Race]>([
  ['s.race before the pivot', (s, quote) => s.race({ slow: quote(), late: limit(s) }).then(() => pay(s))],
  ['Promise.race before the pivot', (s, quote) => Promise.race([quote(), limit(s)]).then(() => pay(s))],
])('a step that has lost %s has only its own attempts', async (_, race) => {
  const { after, runtime } = await begin((s) =>
    race(s, () => s.step('quote', { run: () => sleep(runtime, 1_000).then(refuse) })),
  );
  expect(await after(WHILE_MS)).toMatchObject({ status: 'completed', steps: { quote: { state: 'failed' } } });
});

it('a function that loses a race after the pivot is cancelled, so its step has only its own attempts', async () => {
  const { after, runtime } = await begin(async (s) => {
    await pay(s);
    const quote = (s: SagaContext) => s.step('quote', { run: () => sleep(runtime, 1_000).then(refuse) });
    await s.race({ quote, late: limit(s) });
  });
  expect(await after(WHILE_MS)).toMatchObject({ status: 'completed', steps: { quote: { state: 'failed' } } });
});
