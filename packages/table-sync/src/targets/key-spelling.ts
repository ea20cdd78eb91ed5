/** The spelling of keys. A collation may take `abc`, `ABC` and `abc ` for one key, where states mean exactly one of them. */
import { describeValue } from '@quorate/runtime/internal';
import type { SqlRow } from '@quorate/sql';
import type { Change } from '../contract.js';
import { OutboxError } from '../errors.js';
import type { Column } from '../tables/columns.js';
import { joinKey, type Table } from '../tables/table.js';

const isPadded = ({ type }: Column): boolean => /^(?:bpchar|char\()/.test(type);
const isSpelled = (column: Column): boolean =>
  column.kind === 'text' || isPadded(column) || /\bcitext$/.test(column.type);

/** The columns of a key in which equal values can be spelled differently. */
export const spelledColumns = ({ key }: Table): Column[] => key.filter(isSpelled);

/**
 * Refuses rows that a table would store under another spelling than that of their later deletion, and leaves out the deletions of
 * such keys. A key of decimals gets its row's digits back.
 */
export function withExactKeys(table: Table, changes: readonly Change<SqlRow>[]): readonly Change<SqlRow>[] {
  if (!table.key.some((column) => isSpelled(column) || column.kind === 'decimal')) return changes;
  return changes.flatMap((change) => {
    const { key, row } = change;
    const parts = table.splitKey(key);
    const isCut = (column: Column, at: number): boolean =>
      isPadded(column) && parts[at]?.endsWith(' ') === true;
    if (row === undefined) return table.key.some(isCut) ? [] : change;
    const texts = table.key.map((column, at) => {
      const value = row[column.name];
      const text = typeof value === 'string' ? value : parts[at];
      if (isSpelled(column) && (text !== parts[at] || isCut(column, at)))
        throw new OutboxError(
          'KEY_UNSUITABLE',
          `column ${column.name} of ${table.path} cannot keep the key ${describeValue(text)} as the source spells it; give it the source's type`,
        );
      return column.kind === 'decimal' ? text : parts[at];
    });
    return texts.every((text, at) => text === parts[at]) ? change : { ...change, key: joinKey(texts) };
  });
}
