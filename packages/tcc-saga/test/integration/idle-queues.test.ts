// @tier slow
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { createCoordinator, defineTask } from '@quorate/tcc-saga';
import { expect, it, onTestFinished, vi } from 'vitest';
import { stores } from './open-stores.js';

it.each(Object.entries(stores).filter(([kind]) => kind !== 'memory'))(
  'a poll on %s sends no statement for each empty queue with a limit',
  async (_, open) => {
    const { db, close } = await open();
    onTestFinished(async () => {
      await close();
    });
    const query = vi.spyOn(db as SqlDatabase<Dialect>, 'query');
    const statements: number[] = [];
    for (const length of [4, 40]) {
      const ran: number[] = [];
      const definitions = Array.from({ length }, (_, at) =>
        defineTask(
          `kind-${String(at)}`,
          () => void ran.push(at),
          at % 2 === 0 ? { limit: { total: 1 } } : { concurrency: 1 },
        ),
      );
      await using worker = createCoordinator({ db, definitions });
      query.mockClear();
      await worker.drain();
      statements.push(query.mock.calls.length);
      for (const task of definitions.slice(2, 4)) await worker.begin(task, { input: undefined });
      await worker.drain();
      expect(ran.toSorted()).toEqual([2, 3]);
    }
    expect(statements[0]).toBeGreaterThan(0);
    expect(statements[1]).toBe(statements[0]);
  },
);
