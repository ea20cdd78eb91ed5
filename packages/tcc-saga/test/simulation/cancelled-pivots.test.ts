// A process dies at each of its accesses to the store in turn, after a cancellation has resolved.
import { defineSaga, saga } from '@quorate/tcc-saga';
import { describe, expect, it } from 'vitest';
import { fleet, hang } from './support.js';

describe.each(['declared', 'function'])('a %s saga that is cancelled', (kind) => {
  it.each(['before its start', 'in the step before'])('%s never runs its pivot', async (when) => {
    for (let accesses = 0; accesses <= 8; accesses++) {
      let [charges, left] = [0, Infinity];
      const cancel = async (): Promise<void> => {
        await client.cancel('it');
        left = accesses;
      };
      const isEarly = when === 'before its start';
      const reserve = { run: cancel, compensate: 'none' } as const;
      const charge = { run: () => ++charges, pivot: true } as const;
      const declared = isEarly
        ? saga<null>('order').step('charge', charge)
        : saga<null>('order').step('reserve', reserve).step('charge', charge);
      const written = defineSaga('order', async (s) => {
        if (!isEarly) await s.step('reserve', reserve);
        await s.step('charge', charge);
      });
      const order = kind === 'declared' ? declared : written;
      const { client, store, start, after } = fleet(order);
      await client.begin(order, { id: 'it', input: null });
      if (isEarly) await cancel();

      start({ db: store.behind(async (_, access) => (left-- > 0 ? access() : hang())) });
      await after(1_000);
      start();
      const { status } = await after(30_000);
      expect({ accesses, status, charges }).toEqual({ accesses, status: 'compensated', charges: 0 });
    }
  });
});
