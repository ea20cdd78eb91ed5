/** The number of partitions of the outbox. It is fixed when the tables are made, and later starts take it from them. */
import { outboxSchemaWith } from '@quorate/outbox';
import { emptiedTableError } from '@quorate/outbox/internal';
import { errorCode, type ErrorReportOptions, InvalidOptionError } from '@quorate/runtime';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { qualify } from '@quorate/sql/internal';

/** The default, and the only number on MongoDB. */
export const DEFAULT_PARTITIONS = 16;
const TIMEOUT_MS = 30_000;

/** Makes or upgrades the tables of the outbox. `option` names `wanted` in an error. */
export async function migrateOutbox(
  db: SqlDatabase<Dialect>,
  { wanted, option }: { readonly wanted: number | undefined; readonly option: string },
  reporting: ErrorReportOptions = {},
): ReturnType<typeof migrate> {
  const partitions = wanted ?? DEFAULT_PARTITIONS;
  try {
    return await migrate(db, { ...outboxSchemaWith({ partitions }), ...reporting });
  } catch (error) {
    // The number is a part of the first migration's text.
    if (errorCode(error) !== 'MIGRATION_CHANGED') throw error;
    const stored = await storedPartitions(db);
    if (stored === partitions) throw error;
    if (wanted !== undefined) throw wrongPartitions(option, wanted, stored);
    return migrate(db, { ...outboxSchemaWith({ partitions: stored }), ...reporting });
  }
}

/** Throws unless the tables have the `wanted` number. */
export async function checkPartitions(db: SqlDatabase<Dialect>, wanted: number): Promise<void> {
  const stored = await storedPartitions(db);
  if (stored !== wanted) throw wrongPartitions('partitions', wanted, stored);
}

async function storedPartitions(db: SqlDatabase<Dialect>): Promise<number> {
  const table = qualify(db.dialect, db.quorateSchema, 'outbox_partition');
  const { rows } = await db.query(`select count(*) as found from ${table}`, undefined, {
    timeoutMs: TIMEOUT_MS,
  });
  const stored = Number(rows[0]?.['found']);
  if (stored === 0) throw emptiedTableError('outbox_partition');
  return stored;
}

function wrongPartitions(option: string, wanted: number, stored: number): Error {
  const expected = `left out or ${String(stored)}, the number with which the tables were made; it decides where a key goes, and cannot change`;
  return new InvalidOptionError(option, wanted, expected);
}
