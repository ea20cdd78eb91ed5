// A service whose database comes from one version of `@quorate/sql`, while `quorate` has its own.
import assert from 'node:assert/strict';
import { TransactionAbortedError } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import pg from 'pg';
import { defineSaga, quorate } from 'quorate';
import { TransactionAbortedError as PinnedError } from 'quorate/sql';

assert.notEqual(TransactionAbortedError, PinnedError);

const effects = [];
const checkout = defineSaga('checkout', (s, id) =>
  s.step('charge', { run: () => effects.push(`saga ${id}`) }),
);
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 60_000 });
const db = pgDatabase(pool);
const q = await quorate({
  db,
  sagas: [checkout],
  events: { placed: ({ payload }) => void effects.push(`event ${payload}`) },
});

async function place(tx, id) {
  await q.outbox.publish(tx, { topic: 'placed', payload: id });
  await q.coordinator.begin(checkout, { input: id, tx });
}
await q.locks.using('orders', () => db.transaction((tx) => place(tx, 'committed')));
await assert.rejects(
  db.transaction(async (tx) => {
    await place(tx, 'rolled back');
    await tx.query('select 1 / 0').catch(() => {});
  }),
  PinnedError,
);
await q.drain();
await q.close();
await pool.end();

assert.deepEqual(effects.sort(), ['event committed', 'saga committed']);
console.log(effects);
