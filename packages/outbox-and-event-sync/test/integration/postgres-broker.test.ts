import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { deferred } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, it, onTestFinished, vi } from 'vitest';
import { message, NEVER } from './broker-messages.js';

it('hears of a message that is published while the answer of an empty look is on its way', async () => {
  const database = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: database.url }).on('error', () => {});
  const db = pgDatabase(pool);
  const listener = pgListener(pool);
  onTestFinished(async () => {
    await listener.close();
    await pool.end();
    await database.drop();
  });
  await migrate(db, queueSchema);

  const looked = deferred();
  const notified = deferred();
  await listener.listen('quorate_queue', () => notified.resolve());
  const query = db.query.bind(db);
  vi.spyOn(db, 'query').mockImplementation(async (text, ...rest) => {
    const answer = await query(text, ...rest);
    if (JSON.stringify(text).includes('queue_take')) {
      looked.resolve();
      await notified.promise;
    }
    return answer;
  });

  await using broker = postgresBroker(db, { listener, pollMs: 3_600_000 });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { orderBy: 'none' });
  await looked.promise;
  await broker.publish([message('placed', 'a', 1)], NEVER);
  await expect.poll(() => seen).toEqual([1]);
});
