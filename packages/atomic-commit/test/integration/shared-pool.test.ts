// @tier slow
// Branches count among the transactions that leave a connection of their pool free. Calls inside each other must still end.
import { createTransactionManager, sqlDecisions, sqlParticipant } from '@quorate/atomic-commit';
import { deferred } from '@quorate/runtime';
import { workLimits, workTransaction } from '@quorate/sql/internal';
import { pgDatabase } from '@quorate/sql/pg';
import { Pool } from 'pg';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { newBank, uniqueName } from './bank.fixture.js';

const bank = await newBank();
afterAll(() => bank.close());

it.each([
  ['atomic', 'handler'],
  ['handler', 'atomic'],
  ['atomic', 'atomic'],
] as const)('the work of each %s on a full pool can begin a further %s', async (outer, inner) => {
  const pool = new Pool({ connectionString: bank.urls.postgres, max: 3 });
  onTestFinished(() => pool.end());
  const db = pgDatabase(pool);
  const shop = sqlParticipant('shop', db);
  await using manager = createTransactionManager({
    name: uniqueName(),
    participants: [shop],
    decisions: sqlDecisions(bank.ledger),
    recoverEveryMs: 10,
  });
  const run = {
    atomic: (work: () => Promise<number>) => manager.atomic([shop], work, { timeoutMs: 60_000 }),
    handler: (work: () => Promise<number>) => workTransaction(db, workLimits(60_000), work),
  };
  const isFull = deferred();
  let inside = 0;
  const work = async () => {
    if (++inside === 2) isFull.resolve();
    await isFull.promise;
    const one = () => run[inner](() => Promise.resolve(1));
    return (await one()) + (await one());
  };
  expect(await Promise.all(Array.from({ length: 8 }, () => run[outer](work)))).toEqual(Array(8).fill(2));
});
