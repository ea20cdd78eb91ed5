import { integerOption } from '@quorate/runtime';
import { type PruneOptions, type SqlConnection, type SqlDatabase, toSafeInteger } from '@quorate/sql';
import { databaseOption, ours, pruneInBatches } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';
import type { PruneLeasesOptions } from './deprecated.js';

/** A batch locks the floor, which keeps every new key waiting. So the server ends the batch of a process that has vanished. */
const LIMITS = { idleTimeoutMs: 5_000, statementTimeoutMs: 60_000 };

/**
 * Removes the rows of keys that have been free for `olderThanMs`, which must be at least a minute, and resolves with their
 * number. Each batch is a transaction. Fences keep rising: those of keys without a row are above all that were removed.
 */
export async function pruneLeases(
  db: SqlDatabase,
  // eslint-disable-next-line @typescript-eslint/no-deprecated -- programs of earlier releases pass it
  options: PruneOptions | PruneLeasesOptions,
): Promise<number> {
  databaseOption('db', db);
  const [name, age] = 'idleMs' in options ? ['idleMs', options.idleMs] : ['olderThanMs', options.olderThanMs];
  const olderThanMs = integerOption(name, age, { min: 60_000 });
  return pruneInBatches({ ...options, olderThanMs }, (_, batchSize) =>
    pruneBatch(db, olderThanMs, batchSize),
  );
}

function pruneBatch(db: SqlDatabase, olderThanMs: number, limit: number): Promise<number> {
  return ours(db).transaction(async (tx) => {
    // A new row is made under this lock too, so that none begins with a fence that was given out.
    await tx.query('select fence from quorate_lock_floor where id = 1 for update');
    const fences = await (tx.dialect === 'postgres'
      ? tx.query<{ fence: unknown }>(sql['lease-prune.postgres'], [olderThanMs, limit])
      : pruneMysql(tx, olderThanMs, limit));
    const highest = Math.max(0, ...fences.rows.map(({ fence }) => toSafeInteger(fence)));
    const parameter = tx.dialect === 'postgres' ? '$1' : '?';
    await tx.query(`update quorate_lock_floor set fence = greatest(fence, ${parameter}) where id = 1`, [
      highest,
    ]);
    return fences.rows.length;
  }, LIMITS);
}

async function pruneMysql(
  tx: SqlConnection,
  olderThanMs: number,
  limit: number,
): Promise<{ readonly rows: { readonly fence: unknown }[] }> {
  const { rows } = await tx.query<{ key: Buffer; fence: unknown }>(
    `${sql['lease-prune-find.mysql']} limit ${String(limit)}`,
    [olderThanMs * 1000],
  );
  const removed: { fence: unknown }[] = [];
  for (const { key, fence } of rows) {
    const { rowCount } = await tx.query('delete from quorate_lock where `key` = ? and fence = ?', [
      key,
      fence,
    ]);
    if (rowCount > 0) removed.push({ fence });
  }
  return { rows: removed };
}
