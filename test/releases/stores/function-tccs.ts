// TCCs that are functions: one that still tries, and one whose confirm is open beside the cancel of a refused try.
import assert from 'node:assert/strict';
import type { Dialect } from '@quorate/sql';
import type { Site } from '../site.js';
import { DIALECTS, type Store, until, withFixedStack } from '../store.js';
import { rests } from './function-sagas.js';

async function openTccs(site: Site, dialect: Dialect, isDown: boolean) {
  const { BranchRefused, createCoordinator, defineTcc, tccSagaSchema } = await import('@quorate/tcc-saga');
  const db = await site.database(dialect, tccSagaSchema);
  const calls: string[] = [];
  const end = ({
    gid,
    op,
    branch,
    output,
  }: {
    gid: string;
    op: string;
    branch: string;
    output: unknown;
  }): void => {
    if (isDown) throw withFixedStack(new Error('down'));
    calls.push([gid, op, branch, output].join(' ').trim());
  };
  const booking = defineTcc(
    'booking',
    async (t) => {
      const refused = { try: () => Promise.reject(new BranchRefused('taken')), confirm: end, cancel: end };
      await t.try('window', refused).catch(() => undefined);
      const cents = await t.try('aisle', { try: () => (isDown ? 30 : 0), confirm: end, cancel: end });
      await t.waitFor('go');
      return cents;
    },
    { deadlineMs: 3_000_000_000_000, retry: { minMs: 60_000, jitter: 'none' } },
  );
  const coordinator = createCoordinator({ db, definitions: [booking], pollMs: 20, onError: () => undefined });
  site.atEnd(() => coordinator.close());
  await coordinator.start();
  return { coordinator, booking, calls };
}

const functionTccs = (dialect: Dialect): Store<null> => ({
  name: `function-tccs-${dialect}`,
  since: 12,
  serverTimes: true,
  async write(site) {
    const { coordinator, booking } = await openTccs(site, dialect, true);
    for (const id of ['trying', 'decided']) {
      await coordinator.begin(booking, { id, input: null });
      await rests(coordinator, id, 'go');
    }
    await coordinator.signal('decided', 'go');
    await until(
      'the failed confirm',
      async () => (await coordinator.status('decided'))?.branches['aisle']?.secondError !== undefined,
    );
    await coordinator.close();
    return null;
  },
  async read(site) {
    const { coordinator, booking, calls } = await openTccs(site, dialect, false);
    await coordinator.signal('trying', 'go');
    await coordinator.retry('decided').catch(() => undefined);
    for (const id of ['decided', 'trying']) {
      const { status, result } = await coordinator.handle(booking, id).wait();
      assert.deepEqual([status, result], ['confirmed', 30]);
      assert.deepEqual(calls.filter((call) => call.startsWith(id)).sort(), [
        `${id} cancel window`,
        `${id} confirm aisle 30`,
      ]);
    }
  },
});

export const functionTccStores: Store[] = DIALECTS.map(functionTccs);
