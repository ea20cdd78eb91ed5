/** Finds the rows of a copy that deletions would take with them. */
import { quoteIdentifier, type SqlConnection } from '@quorate/sql';
import { type ForeignKey, foreignKeysTo } from '../tables/foreign-keys.js';
import { verb } from '../tables/statements.js';
import { keyOf, keySql, overKeys } from '../tables/table-rows.js';
import type { Table } from '../tables/table.js';

/** Some rows of a table. */
export interface Removal {
  readonly table: Table;
  readonly keys: readonly string[];
}

/** Follows `on delete cascade` through `tables`. Resolves with the keys that it reaches in each of them. Changes nothing. */
export async function cascadedKeys(
  tx: SqlConnection,
  removals: readonly Removal[],
  tables: readonly Table[],
): Promise<Map<Table, Set<string>>> {
  const reached = new Map(tables.map((table) => [table, new Set<string>()]));
  const pending = [...removals];
  for (const removal of pending) {
    if (removal.keys.length === 0) continue;
    for (const foreignKey of await foreignKeysTo(tx, removal.table)) {
      const [table, known] = [...reached].find(([{ layout }]) => layout.id === foreignKey.id) ?? [];
      if (table === undefined || known === undefined || !foreignKey.cascades) continue;
      const keys = (await referringKeys(tx, table, foreignKey, removal)).filter((key) => !known.has(key));
      for (const key of keys) known.add(key);
      pending.push({ table, keys });
    }
  }
  return reached;
}

async function referringKeys(
  tx: SqlConnection,
  child: Table,
  { ownColumns, columns }: ForeignKey,
  { table, keys }: Removal,
): Promise<string[]> {
  const list = (names: readonly string[]): string =>
    names.map((name) => quoteIdentifier(table.dialect, name)).join(', ');
  const { rows } = await overKeys(
    tx,
    table,
    keys,
    (where) => `${verb(table.dialect, 'select')} ${keySql(child)} from ${child.scope}
      where (${list(ownColumns)}) in (select ${list(columns)} from ${table.scope} where ${where})`,
  );
  return rows.map((row) => keyOf(child, row));
}
