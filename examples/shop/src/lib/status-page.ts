// A job that one service at a time must do: whichever holds the lock writes the shop's status into a fenced table.
import { configSchema } from '@quorate/config-and-naming/postgres';
import { type Locks, StaleFenceError } from '@quorate/distributed-lock';
import { fenced, fenceGuard, lockSchema } from '@quorate/distributed-lock/postgres';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { z } from 'zod';
import { sql } from '../sql.ts';

export const STATUS_LOCK = 'status-page';
const WORK_MS = 500;

/** The shop's configuration. */
export const SETTINGS = { namespace: 'shop', schemas: { banner: z.string().default('') } };

/** Creates the tables that the services share. */
export async function migrateOffice(db: SqlDatabase): Promise<void> {
  await migrate(db, lockSchema);
  await migrate(db, configSchema);
  const postgres = `${sql('office-schema')}\n${fenced('status_page')}`;
  await migrate(db, { name: 'office', migrations: [{ id: 1, name: 'status page', sql: { postgres } }] });
}

/** Waits for the lock, and writes the status again and again. Rejects when the lock is lost or a write fails. */
export function writeStatusPage(
  writer: string,
  locks: Locks,
  db: SqlDatabase,
  compose: () => string,
): Promise<void> {
  return locks.using(STATUS_LOCK, async (lost, { fence }) => {
    while (!lost.aborted) {
      const row = [writer, fence, compose()];
      // A holder that is frozen here wakes up with an old status. No check of its own could be late enough; the fence is.
      await sleep(systemRuntime, WORK_MS);
      try {
        await db.transaction(async (tx) => {
          await fenceGuard(tx, STATUS_LOCK, fence);
          await tx.query('insert into status_page (writer, fence, text) values ($1, $2, $3)', row);
        });
      } catch (error) {
        if (error instanceof StaleFenceError)
          await db.query('insert into refused_status (writer, fence, text) values ($1, $2, $3)', row);
        throw error;
      }
    }
  });
}
