// The oracle: a plain table of effects, compared with the requests that were accepted. It shares no code with the packages.
import { expect } from 'vitest';
import { sql } from './servers.js';
import { until } from './traffic.js';

/** The effect of request `n`. The effects of one key must happen in the order of their numbers. */
interface Effect {
  readonly key: string;
  readonly n: number;
}

/** Each list has the numbers of requests. */
export const CLEAN = { lost: [], doubled: [], reordered: [] };

/** Judges effects, given in the order in which they happened. A request that failed may have had its effect or not. */
export function audit(accepted: readonly number[], effects: readonly Effect[]) {
  const seen = new Set<number>();
  const highest = new Map<string, number>();
  const [doubled, reordered] = [[] as number[], [] as number[]];
  for (const { key, n } of effects) {
    if (seen.has(n)) doubled.push(n);
    else if (n < (highest.get(key) ?? -1)) reordered.push(n);
    seen.add(n);
    highest.set(key, Math.max(n, highest.get(key) ?? -1));
  }
  return { lost: accepted.filter((n) => !seen.has(n)), doubled, reordered };
}

/** Creates the table `public.<name>` in a PostgreSQL database. It is backed up and restored with the service's other tables. */
export async function ledgerIn(url: string, name = 'ledger') {
  await sql(url, `create table public.${name} (at bigserial primary key, key text, n int not null)`);
  const effects = (): Promise<Effect[]> => sql(url, `select key, n from public.${name} order by at`);
  return {
    effects,

    /** Writes an effect through a transaction, a database or a pool. */
    async record(tx: { query(text: string, values: unknown[]): unknown }, { key, n }: Effect): Promise<void> {
      await tx.query(`insert into public.${name} (key, n) values ($1, $2)`, [key, n]);
    },

    /** Waits until no accepted request lacks its effect, and demands that each had it once and in order. */
    async expectClean(accepted: readonly number[]): Promise<void> {
      expect(accepted.length).toBeGreaterThan(0);
      const verdict = async () => audit(accepted, await effects());
      // The assertion below says more than the failure of this wait.
      await until('all effects', async () => (await verdict()).lost.length === 0).catch(() => undefined);
      expect(await verdict()).toEqual(CLEAN);
    },
  };
}
