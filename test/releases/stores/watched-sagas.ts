// A saga that has lost two leases at one step: the step is watched, and the second run has said that it is still alive.
import assert from 'node:assert/strict';
import type { Dialect } from '@quorate/sql';
import type { Site } from '../site.js';
import { DIALECTS, ORDER, type Store, until } from '../store.js';

async function openWatched(site: Site, dialect: Dialect, ship: () => Promise<string>) {
  const { createCoordinator, defineSaga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const db = await site.database(dialect, tccSagaSchema);
  const order = defineSaga('order', async (s, customer: string) => [
    await s.step('charge', { run: () => customer }),
    await s.step('ship', { run: ship }),
  ]);
  const coordinator = createCoordinator({
    ...{ db, definitions: [order], pollMs: 20, leaseMs: 120_000 },
    onError: () => undefined,
  });
  site.atEnd(() => coordinator.close({ drainMs: 0 }));
  await coordinator.start();
  const { ours } = await import('@quorate/sql/internal');
  return { db: ours(db), coordinator, order };
}

const watched = (dialect: Dialect): Store => ({
  name: `watched-functions-${dialect}`,
  since: 4,
  serverTimes: true,
  async write(site) {
    const answers: ((parcel: string) => void)[] = [];
    const ship = (): Promise<string> => new Promise((resolve) => answers.push(resolve));
    const { db, coordinator, order } = await openWatched(site, dialect, ship);
    await coordinator.begin(order, { id: 'o-1', input: ORDER.customer });
    const due = dialect === 'postgres' ? 'next_run_at = now()' : 'next_run_ms = 0';
    const coordinators = [coordinator];
    for (const runs of [1, 2]) {
      await until('the step', () => answers.length === runs);
      coordinators.push((await openWatched(site, dialect, ship)).coordinator);
      await db.query(`update saga_instance set ${due}`);
    }
    await until('the third run', () => answers.length === 3);
    answers[1]?.('too late');
    const stored = async (): Promise<string> =>
      JSON.stringify((await db.query('select state, mail from saga_instance')).rows);
    await until('the word of the second run', async () => (await stored()).includes('survivor'));
    for (const one of coordinators) await one.close({ drainMs: 0 });
    assert.match(await stored(), /watchedBy/);
    return null;
  },
  async read(site) {
    const { coordinator } = await openWatched(site, dialect, () => Promise.resolve('parcel'));
    const ended = (await coordinator.wait('o-1')) as { result?: unknown };
    assert.deepEqual(ended.result, [ORDER.customer, 'parcel']);
  },
});

export const watchedSagaStores: Store[] = DIALECTS.map(watched);
