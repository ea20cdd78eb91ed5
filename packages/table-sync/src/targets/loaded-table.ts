/** A table beside its new rows, and the conditions that compare the two. */
import type { Column } from '../tables/columns.js';
import type { Table } from '../tables/table.js';

/** A table of the copy, which statements call `t`, and its new rows, which they call `s`. */
export interface LoadedTable {
  readonly table: Table;
  readonly scratch: Table;
  /** The columns to write. */
  readonly columns: readonly Column[];
  /** Whether the rows that the load lacks stay. */
  readonly isArchive: boolean;
  /** A temporary table with the keys of the rows to delete. Without it, those are the rows that the load lacks. */
  readonly deletions?: Table | undefined;
  /** A temporary table with the key and the `own` columns of the rows that `makeRoom` has taken out; `isAll` if no changed row is left. */
  readonly lifted?: { readonly path: string; readonly own: readonly Column[]; readonly isAll: boolean };
}

export const sameKey = ({ key }: Table, other = 't'): string =>
  key.map(({ quoted }) => `${other}.${quoted} = s.${quoted}`).join(' and ');

/** SQL that is true if row `t` is to be deleted. */
export function isDeleted({ table, scratch, deletions }: LoadedTable): string {
  return `${deletions ? '' : 'not '}exists (select from ${(deletions ?? scratch).path} as s where ${sameKey(table)})`;
}

/** Compares texts, because `=` takes `1.0` for `1.00`, and some types have none. */
export function differ(columns: readonly Column[]): string {
  const one = ({ dialect, quoted, kind }: Column): string => {
    if (dialect === 'postgres')
      return `t.${quoted}::text collate "C" is distinct from s.${quoted}::text collate "C"`;
    const isText = kind === 'text' || kind === 'json';
    return isText
      ? `not cast(t.${quoted} as binary) <=> cast(s.${quoted} as binary)`
      : `not t.${quoted} <=> s.${quoted}`;
  };
  return `(${columns.map(one).join(' or ')})`;
}
