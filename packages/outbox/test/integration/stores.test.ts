// @tier slow
import type { Dialect, SqlTransaction } from '@quorate/sql';
import { afterAll } from 'vitest';
import { describeStores } from '../stores/kit.js';
import type { Subject } from '../stores/stage.js';
import { type AnyOutboxDatabase, outboxDatabaseOn } from './support.js';

const EMPTIED = [
  ...['message', 'scheduled', 'dead', 'key_block', 'key', 'dedupe', 'published', 'job', 'job_run'].map(
    (name) => `outbox_${name}`,
  ),
  ...['outbox_recurring', 'quorate_limit', 'inbox_seen', 'inbox_series', 'note'],
];

for (const dialect of ['postgres', 'mysql', 'sqlite'] as const) {
  let opened: AnyOutboxDatabase | undefined;
  afterAll(() => opened?.[Symbol.asyncDispose]());
  describeStores(dialect, async () => {
    const { db } = (opened ??= await outboxDatabaseOn(dialect));
    await db.query('create table if not exists note (words varchar(50))');
    await db.transaction(async (tx) => {
      for (const table of EMPTIED) await tx.query(`delete from ${table}`);
    });
    const subject = {
      db,
      note: (tx: SqlTransaction<Dialect>, text: string) => tx.query(`insert into note values ('${text}')`),
      notes: async () =>
        (await db.query<{ words: string }>('select words from note')).rows.map(({ words }) => words).sort(),
    };
    return subject as unknown as Subject;
  });
}
