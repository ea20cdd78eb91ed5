/** Statements on messages that are known by their numbers. */
import type { Dialect, SqlTransaction } from '@quorate/sql';
import { listOf, runPlain } from './plain-sql.js';

const SEQ_INDEX = { outbox_message: 'outbox_message_seq', outbox_scheduled: 'primary' };

/**
 * Names rows by their numbers, through the index. InnoDB locks every row that a statement reads, so a scan of a small table
 * would wait for each open transaction that has published.
 */
export function byNumbers(
  tx: SqlTransaction<Dialect>,
  table: keyof typeof SEQ_INDEX,
  numbers: readonly number[],
): string {
  if (tx.dialect !== 'mysql') return `${table} where seq in (${listOf(numbers)})`;
  // With a plain list, MariaDB scans even the index that it is forced to use.
  const wanted = `json_table('[${listOf(numbers)}]', '$[*]' columns (n bigint path '$')) as wanted`;
  return `${wanted} straight_join ${table} force index (${SEQ_INDEX[table]}) on seq = wanted.n`;
}

/** Deletes rows that {@link byNumbers} names, and returns how many there were. */
export async function deleteRows(
  tx: SqlTransaction<Dialect>,
  table: keyof typeof SEQ_INDEX,
  rows: string,
  values?: readonly unknown[],
): Promise<number> {
  const target = tx.dialect === 'mysql' ? table : '';
  return (await runPlain(tx, `delete ${target} from ${rows}`, values)).rowCount;
}
