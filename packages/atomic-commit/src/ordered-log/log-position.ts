/** The position of a database in an ordered log, and the mark of the history that it belongs to. */

import type { SqlTransaction } from '@quorate/sql';
import { ours, textOf, withPlaceholders, withSchema } from '@quorate/sql/internal';
import type { LogMark } from '../core/log-state.js';

/** A database holds the effects of all entries up to `index`. */
export interface LogPosition {
  readonly index: number;
  /** Undefined until the database has followed a commit with a mark. */
  readonly mark: LogMark | undefined;
}

/** Reads the position, and locks it so that followers of the same database take turns. */
export async function lockPosition(tx: SqlTransaction, prefix: string): Promise<LogPosition> {
  const insert =
    tx.dialect === 'postgres'
      ? 'insert into tx_log_position values (?, 0) on conflict do nothing'
      : 'insert into tx_log_position values (?, 0) on duplicate key update log_index = log_index';
  await run(tx, insert, [prefix]);
  const [position] = await run(tx, 'select log_index from tx_log_position where prefix = ? for update', [
    prefix,
  ]);
  const [history] = await run(tx, 'select client, log_index from tx_log_history where prefix = ?', [prefix]);
  return {
    index: Number(position?.log_index),
    mark: history && { client: textOf(history.client), version: Number(history.log_index) },
  };
}

/** Stores a position that {@link lockPosition} has locked. */
export async function savePosition(
  tx: SqlTransaction,
  prefix: string,
  { index, mark }: LogPosition,
): Promise<void> {
  await run(tx, `update tx_log_position set log_index = ${String(index)} where prefix = ?`, [prefix]);
  if (mark === undefined) {
    await run(tx, 'delete from tx_log_history where prefix = ?', [prefix]);
    return;
  }
  const version = String(mark.version);
  const onConflict =
    tx.dialect === 'postgres' ? 'on conflict (prefix) do update set' : 'on duplicate key update';
  const upsert = `insert into tx_log_history values (?, ?, ${version}) ${onConflict} client = ?, log_index = ${version}`;
  await run(tx, upsert, [prefix, mark.client, mark.client]);
}

interface Row {
  readonly client: string | Uint8Array;
  readonly log_index: unknown;
}

async function run(tx: SqlTransaction, text: string, values: readonly unknown[]): Promise<readonly Row[]> {
  const { rows } = await withSchema('followerSchema', () =>
    ours(tx).query<Row>(withPlaceholders(tx.dialect, text), values),
  );
  return rows;
}
