/**
 * Keys of one column whose names differ between source and copy.
 *
 * The copy's key gets the values of the source's. That is right if it only has another name. But if the source also has a column
 * of that name, the keys are crossed, and the copy is right only while each row has one value in both columns.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeValue } from '@quorate/runtime/internal';
import type { SqlConnection, SqlRow } from '@quorate/sql';
import type { Change, SourceTable } from '../contract.js';
import { OutboxError } from '../errors.js';
import { type Column, comparableSql, textSql } from './columns.js';
import type { Table } from './table.js';

/** Two crossed keys, by the names that their columns have in the source. */
export interface CrossedKeys {
  /** The `id` of the table. */
  readonly id: string;
  readonly ofSource: string;
  readonly ofCopy: string;
}

/**
 * Undefined unless the keys are crossed. A copy that lists its columns and leaves out the source's key has renamed that key, unless
 * `isNeverRenamed` rules that out, as when the source once had the copy's key.
 */
export function crossedKeys(
  copy: Table,
  source: SourceTable,
  isNeverRenamed = false,
): CrossedKeys | undefined {
  const [[own], [ofSource, second]] = [copy.key, source.key];
  if (own === undefined || ofSource === undefined || second !== undefined) return undefined;
  const ofCopy = source.columns.find((name) => copy.isNamed(own, name));
  if (ofCopy === undefined || ofCopy === ofSource) return undefined;
  const isRenamed =
    copy.naming.columns !== undefined && !copy.columns.some((one) => copy.isNamed(one, ofSource));
  return isRenamed && !isNeverRenamed ? undefined : { id: source.id, ofSource, ofCopy };
}

function refusal({ id, ofSource, ofCopy }: CrossedKeys, key: unknown, other: unknown): OutboxError {
  return new OutboxError(
    'KEY_UNSUITABLE',
    `the key of ${id} is (${ofSource}) in the source and (${ofCopy}) in the copy, and the row with ${ofSource} ` +
      `${describeValue(key)} has ${ofCopy} ${describeValue(other)}; give both the same key`,
  );
}

/** The error for a change whose row has two values, if it is one. */
export function crossedChange(keys: CrossedKeys, { key, row }: Change<SqlRow>): OutboxError | undefined {
  const [value, other] = [row?.[keys.ofSource], row?.[keys.ofCopy]];
  const isPlain = typeof other === 'string' || typeof other === 'number' || typeof other === 'bigint';
  const isSame = other === undefined || isDeepStrictEqual(value, other) || (isPlain && String(other) === key);
  return isSame ? undefined : refusal(keys, key, other);
}

/** The error for a row that has two values in a table of either side, if there is one. Scans a table that has none. */
export async function crossedRow(
  tx: SqlConnection,
  table: Table,
  keys: CrossedKeys,
): Promise<OutboxError | undefined> {
  const [key, other] = [keys.ofSource, keys.ofCopy].map((name) =>
    table.columns.find((column) => table.isNamed(column, name)),
  );
  if (key === undefined || other === undefined) return undefined;
  const exact = (column: Column): string =>
    tx.dialect === 'postgres'
      ? `(${comparableSql(column)}) collate "C"`
      : `cast(${comparableSql(column)} as binary)`;
  const { rows } = await tx.query(
    `select ${textSql(key)} as c0, ${textSql(other)} as c1 from ${table.scope}
     where ${other.quoted} is null or ${exact(key)} <> ${exact(other)} limit 1`,
  );
  return rows[0] && refusal(keys, rows[0]['c0'], rows[0]['c1']);
}
