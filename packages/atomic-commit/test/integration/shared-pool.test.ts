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

function poolOf(max: number) {
  const pool = new Pool({ connectionString: bank.urls.postgres, max });
  onTestFinished(() => pool.end());
  return pgDatabase(pool);
}

function atomicOn(...databases: ReturnType<typeof poolOf>[]) {
  const participants = databases.map((db, at) => sqlParticipant(`shop${at}`, db));
  const decisions = sqlDecisions(bank.ledger);
  const manager = createTransactionManager({ name: uniqueName(), participants, decisions });
  onTestFinished(() => manager.close());
  return () => manager.atomic(participants, () => Promise.resolve(1), { timeoutMs: 30_000 });
}

const times = <T>(count: number, call: () => Promise<T>) => Array.from({ length: count }, call);

it.each([
  [10, 10],
  [4, 4],
  [10, 2],
  [3, 1],
])('handlers and requests share atomic on pools of %i and %i', async (first, second) => {
  const db = poolOf(first);
  const atomic = atomicOn(db, poolOf(second));
  const handled = times(30, () => workTransaction(db, workLimits(60_000), atomic));
  expect(await Promise.all([...handled, ...times(30, atomic)])).toEqual(Array(60).fill(1));
});

it('handlers that leave two connections can each have two branches on their pool', async () => {
  const db = poolOf(5);
  const [atomic, isFull] = [atomicOn(db, db), deferred()];
  let inside = 0;
  const work = () => {
    if (++inside === 3) isFull.resolve();
    return isFull.promise.then(atomic);
  };
  expect(await Promise.all(times(3, () => workTransaction(db, workLimits(60_000), work)))).toEqual([1, 1, 1]);
});

it('the branches of one transaction may take all connections of their pool', async () => {
  const db = poolOf(3);
  expect(await atomicOn(db, db, db)()).toBe(1);
});
