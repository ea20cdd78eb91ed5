import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Sqlite from 'better-sqlite3';
import { expect, it } from 'vitest';

it('a long drain on SQLite lets timers run, such as the one that renews its leases', async () => {
  const db = sqliteDatabase(new Sqlite(':memory:'));
  await migrate(db, outboxSchema);
  const messages = Array.from({ length: 40 }, (_, payload) => ({ topic: 'work', key: 'k', payload }));
  await db.transaction((tx) => createOutbox().publish(tx, messages));
  let handled = 0;
  let atTimer: Promise<number> | undefined;
  const work = () => {
    handled++;
    atTimer ??= sleep(systemRuntime, 1).then(() => handled);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15);
  };
  await using relay = createRelay({ db, batchSize: 1, publish: { work } });
  await relay.drain();
  expect(handled).toBe(messages.length);
  expect(await atTimer).toBeLessThan(messages.length);
});
