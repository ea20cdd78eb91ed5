import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import { expect } from 'vitest';

/** A database whose outbox has given up a message for each payload. */
export async function databaseWithDead(payloads: readonly unknown[]): Promise<SqlDatabase<Dialect>> {
  const db = sqliteDatabase(new Database(':memory:'));
  await migrate(db, outboxSchema);
  const outbox = createOutbox();
  await db.transaction(async (tx) => {
    for (const payload of payloads) await outbox.publish(tx, { topic: 'order.placed', payload });
  });
  const relay = createRelay({
    db,
    publish: { 'order.placed': () => Promise.reject(new Error('the mail server refused it')) },
    maxAttempts: 1,
    pollMs: 10,
    onError: () => undefined,
  });
  await relay.start();
  await expect.poll(() => outbox.status(db)).toMatchObject({ dead: payloads.length });
  await relay.close();
  return db;
}
