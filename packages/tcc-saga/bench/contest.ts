/** Runs contenders in turns, so that a slow moment of the machine hits all of them. `--quick` only shows that they work. */
import { systemRuntime } from '@quorate/runtime';
import { median, ratio, reportTable } from '@quorate/testing/bench';
import type { Pool } from 'pg';

export const quick = process.argv.includes('--quick');

/** Works for about so many milliseconds, and returns the transactions per second. */
export type Contender = (forMs: number) => Promise<number>;

/** A contender with `width` callers, each of which begins its next transaction when the last one has ended. */
export function callers(width: number, one: () => Promise<unknown>): Contender {
  return async (forMs) => {
    const start = systemRuntime.monotonic();
    let count = 0;
    const caller = async (): Promise<void> => {
      for (; systemRuntime.monotonic() - start < forMs; count++) await one();
    };
    await Promise.all(Array.from({ length: width }, caller));
    return (count * 1000) / (systemRuntime.monotonic() - start);
  };
}

/** Prints medians of three rounds after one that warms up. The first contender is the yardstick. */
export async function contest(title: string, contenders: Record<string, Contender>): Promise<void> {
  const all = Object.entries(contenders).map(([name, run]) => ({ name, run, rates: [] as number[] }));
  for (let round = 0; round <= (quick ? 1 : 3); round++) {
    for (const { run, rates } of all) {
      const rate = await run(quick ? 300 : 1_200);
      if (round > 0) rates.push(rate);
    }
  }
  reportTable(
    title,
    Object.fromEntries(
      all.map(({ name, rates }) => [
        name,
        {
          'per second': Math.round(median(rates)),
          'relative to the first row': ratio(rates, all[0]?.rates ?? []).toFixed(2),
        },
      ]),
    ),
  );
}

/** The unavoidable commits: an insert and `updates` updates of a narrow row, without lease, fence or second index. */
export async function bareCommits(pool: Pool, updates: number): Promise<() => Promise<void>> {
  await pool.query('create table by_hand (id integer primary key, step integer not null)');
  let ids = 0;
  return async () => {
    const id = ids++;
    await pool.query('insert into by_hand values ($1, 0)', [id]);
    for (let step = 1; step <= updates; step++)
      await pool.query('update by_hand set step = $2 where id = $1', [id, step]);
  };
}
