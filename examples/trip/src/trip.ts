// The saga, and the hotels that it calls.
import type { SqlDatabase } from '@quorate/sql';
import { BranchRefused, defineSaga, type FunctionSaga, participant } from '@quorate/tcc-saga';

export interface Trip {
  readonly hotels: readonly string[];
}

export const TABLES = `
  create table booking (trip text not null, hotel text not null);
  create table payment (trip text not null, amount integer not null)`;

/** A day in real life. */
const REMIND_AFTER_MS = 500;

/** `say` tells what happens. */
export function tripSaga(db: SqlDatabase, say: (line: string) => Promise<void>): FunctionSaga<Trip, string> {
  // Stands for another service. Its barrier makes a repeated call harmless.
  const hotels = participant<string, number>(db, {
    async run(tx, { gid, input }) {
      await tx.query('insert into booking values ($1, $2)', [gid, input]);
      return 100;
    },
    compensate: (tx, { gid, input }) =>
      tx.query('delete from booking where trip = $1 and hotel = $2', [gid, input]),
  });

  return defineSaga('trip', async (s, trip: Trip) => {
    let price = 0;
    for (const hotel of trip.hotels)
      price += await s.step(`hotel ${hotel}`, {
        async run(call) {
          const cost = await hotels({ ...call, input: hotel });
          await say(`booked ${hotel}`);
          return cost;
        },
        async compensate(call) {
          await hotels({ ...call, input: hotel });
          await say(`cancelled ${hotel}`);
        },
      });

    let approved;
    while ((approved = await s.waitFor<boolean>('approval', { timeoutMs: REMIND_AFTER_MS })) === s.timedOut)
      await s.step('remind', { run: () => say('reminded the manager') });
    if (!approved) throw new BranchRefused('the manager says no');

    // This table is in the coordinator's database, so the step needs no barrier.
    await s.transaction('pay', {
      async run(tx) {
        await tx.query('insert into payment values ($1, $2)', [s.id, price]);
        await say(`pays ${String(price)}`);
      },
      pivot: true,
    });
    return `paid ${String(price)}`;
  });
}
