// Function sagas whose rows have optional fields: a rerun, a loop with keyed signals, and one that was ended by force.
import assert from 'node:assert/strict';
import type { Dialect } from '@quorate/sql';
import type { Site } from '../site.js';
import { DIALECTS, ORDER, type Store, until } from '../store.js';
import { rests } from './function-sagas.js';

const FORCED = { by: 'operator', why: ORDER.customer };

async function openSteered(site: Site, dialect: Dialect) {
  const { createCoordinator, defineSaga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const db = await site.database(dialect, tccSagaSchema);
  const draw = defineSaga('draw', async (s) => {
    const early = s.uuid();
    await s.step('first', { run: () => early });
    const late = s.uuid();
    await s.step('second', { run: () => late });
    await s.waitFor('go');
    return [early, late];
  });
  const loop = defineSaga('loop', async (s, sum: number) => {
    const more = Number(await s.waitFor('add'));
    return more === 0 ? sum : s.continueAs(sum + more);
  });
  const coordinator = createCoordinator({ db, definitions: [draw, loop], pollMs: 20, leaseMs: 120_000 });
  site.atEnd(() => coordinator.close());
  await coordinator.start();
  return { coordinator, draw, loop };
}

const steered = (dialect: Dialect): Store<{ rerunId: string; drawn: unknown[] }> => ({
  name: `steered-functions-${dialect}`,
  since: 4,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { coordinator, draw, loop } = await openSteered(site, dialect);
    for (const id of ['original', 'forced']) await coordinator.begin(draw, { id, input: null });
    await rests(coordinator, 'forced', 'go');
    await coordinator.forceEnd('forced', FORCED);

    await coordinator.signal('original', 'go');
    await coordinator.wait('original');
    const { id: rerunId } = await coordinator.rerun('original', 'second');
    await rests(coordinator, rerunId, 'go');
    const steps = (await coordinator.status(rerunId))?.steps;

    await coordinator.begin(loop, { id: 'loop', input: 0 });
    let runId = 'loop';
    for (const more of [1, 2]) {
      await coordinator.signal('loop', 'add', more, { dedupeKey: `delivery ${more}` });
      const ended = runId;
      const nextRun = async () => (await coordinator.status(ended))?.continuedAs;
      await until('the next run', async () => (await nextRun()) !== undefined);
      runId = (await nextRun()) ?? '';
      await rests(coordinator, runId, 'add');
    }
    await coordinator.close();
    return { rerunId, drawn: [steps?.['first']?.output, steps?.['second']?.output] };
  },
  async read(site, { rerunId, drawn }) {
    const { coordinator } = await openSteered(site, dialect);
    const resultOf = async (id: string): Promise<unknown> =>
      ((await coordinator.wait(id)) as { result?: unknown }).result;
    const forced = await coordinator.status('forced');
    assert.deepEqual([forced?.status, forced?.forced], ['compensated', FORCED]);

    await coordinator.signal(rerunId, 'go');
    assert.deepEqual(await resultOf(rerunId), drawn);
    const [early, late] = (await resultOf('original')) as unknown[];
    assert.equal(drawn[0], early);
    assert.notEqual(drawn[1], late);

    // The first two are repeats.
    for (const more of [1, 2, 4, 0])
      await coordinator.signal('loop', 'add', more, { dedupeKey: `delivery ${more}` });
    assert.equal(await resultOf('loop'), 7);
  },
});

export const steeredSagaStores: Store[] = DIALECTS.map(steered);
