/** The tables in which a copy keeps its position and its migrations. A source's tables of the same names are not copied over them. */
import type { SqlConnection, SqlDatabase, SqlRow, SqlTransaction } from '@quorate/sql';
import { unreadText } from '@quorate/sql/internal';
import type { ChangeBatch } from '../contract.js';
import { syncSchema } from '../schema.js';
import { idOf } from '../tables/log-table.js';
import { tablePath } from '../tables/table-layout.js';
import type { Naming } from '../tables/table.js';
import { isRefusal } from './refusals.js';

/** Whether `migrate(db, syncSchema)` creates the table with this name. */
export async function isOwnName(
  on: SqlConnection,
  { quorateSchema }: SqlDatabase,
  { table, schema }: Naming,
): Promise<boolean> {
  if (table !== 'sync_position' && table !== 'quorate_migration') return false;
  const { rows } = await on.query(
    `select ${on.dialect === 'postgres' ? 'current_schema' : 'database'}() as name`,
  );
  const current = rows[0]?.['name'];
  return (schema ?? current) === (quorateSchema ?? current);
}

/** Whether the copy uses this table itself. Where `sync_position` was made by hand, it has no use for the table of migrations. */
export async function isOwnTable(tx: SqlTransaction, db: SqlDatabase, naming: Naming): Promise<boolean> {
  if (!(await isOwnName(tx, db, naming))) return false;
  if (naming.table === 'sync_position') return true;
  const path = tablePath(tx.dialect, naming.table, naming.schema);
  try {
    const noted = `select 1 from ${path} where name = '${syncSchema.name}'`;
    return (await tx.savepoint((inner) => inner.query(noted))).rowCount > 0;
  } catch (error) {
    // The table is missing, or belongs to the role that migrates.
    if (isRefusal(error)) return true;
    throw error;
  }
}

/** A batch without the rows and changes of the tables with some `id`s. */
export function withoutTables(batch: ChangeBatch<SqlRow>, ids: readonly string[]): ChangeBatch<SqlRow> {
  const text = unreadText(batch);
  if (ids.length === 0 || (text !== undefined && !ids.includes(idOf(text.table)))) return batch;
  return { ...batch, changes: batch.changes.filter(({ table = '' }) => !ids.includes(table)) };
}
