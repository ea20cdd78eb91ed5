// @tier slow
import Sqlite from 'better-sqlite3';
import { quorate } from 'quorate';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { expect, it } from 'vitest';

it('on SQLite, no other request runs inside the transaction that clears a long topic', async () => {
  const db = new Sqlite(':memory:');
  await using q = await quorate({ db, start: false, lockBackend: memoryBackend() });
  const mails = Array.from({ length: 1_000 }, (_, payload) => ({
    topic: 'mail',
    payload,
    delayMs: 3_600_000,
  }));
  for (let batch = 0; batch < 15; batch++) await q.db.transaction((tx) => q.outbox.publish(tx, mails));

  await q.db.transaction(async (tx) => {
    let hasTurned = false;
    setImmediate(() => (hasTurned = true));
    expect(await q.topics.clear('mail', { tx })).toBe(15_000);
    expect(hasTurned).toBe(false);
  });
});
