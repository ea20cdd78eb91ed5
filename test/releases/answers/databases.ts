// Databases that commands can open by an address, with sagas and messages in the states that operators look at.
import { join } from 'node:path';
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { BranchRefused, type Coordinator, createCoordinator, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import Sqlite from 'better-sqlite3';
import pg from 'pg';
import type { Site } from '../site.js';
import { HOUR_MS } from '../store.js';

export function openSqlite(site: Site, name: string): { db: SqlDatabase<'sqlite'>; url: string } {
  const file = join(site.folder, `${name}.db`);
  const client = new Sqlite(file);
  site.atEnd(() => client.close());
  return { db: sqliteDatabase(client), url: `sqlite:${file}` };
}

export async function openPostgres(site: Site): Promise<{ db: SqlDatabase<'postgres'>; url: string }> {
  const fresh = await freshDatabase('postgres', { twoPhase: true });
  const pool = new pg.Pool({ connectionString: fresh.url });
  site.atEnd(() => fresh.drop());
  site.atEnd(() => pool.end());
  return { db: pgDatabase(pool), url: fresh.url };
}

/** The sagas `done`, `undone`, `waiting` and `stuck`. The coordinator is not started, so they stay as they are. */
export async function withSagas(site: Site, db: SqlDatabase<Dialect>): Promise<Coordinator> {
  await migrate(db, tccSagaSchema);
  const trip = saga<string>('trip')
    .step('book', { run: () => ({ room: 7 }), compensate: () => undefined })
    .step('pay', {
      run({ input }) {
        if (input === 'undone') throw new BranchRefused('no funds');
        // A function cannot be stored.
        return input === 'stuck' ? () => 1 : 1;
      },
      compensate: () => undefined,
    })
    .waitFor('approval');
  const coordinator = createCoordinator({ db, definitions: [trip], onError: () => undefined });
  site.atEnd(() => coordinator.close());
  for (const id of ['done', 'undone', 'waiting', 'stuck'])
    await coordinator.begin(trip, { id, input: id, dedupeKey: id });
  await coordinator.signal('done', 'approval', true);
  await coordinator.drain();
  return coordinator;
}

/** Returns the ids of a published message, three dead ones and one that waits. */
export async function withMessages(db: SqlDatabase<Dialect>): Promise<string[]> {
  await migrate(db, outboxSchema);
  const publish = (...keys: string[]) =>
    db.transaction((tx) =>
      createOutbox().publish(
        tx,
        keys.map((key) => ({ topic: 'order', key, payload: { total: 1 }, headers: { tenant: 'a' } })),
      ),
    );
  const ids = await publish('sent', 'dead-1', 'dead-2', 'dead-3');
  const order = ({ key }: { readonly key: string }): void => {
    if (key !== 'sent') throw new Error('no such customer');
  };
  await createRelay({
    db,
    maxAttempts: 1,
    keepPublishedMs: HOUR_MS,
    publish: { order },
    onError: () => undefined,
  }).drain();
  return [...ids, ...(await publish('waiting'))];
}
