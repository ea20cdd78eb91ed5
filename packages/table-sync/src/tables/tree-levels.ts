/** Orders the rows of a table that refers to itself, for MySQL, which checks foreign keys after each row. */
import type { SqlConnection, SqlRow } from '@quorate/sql';
import type { Change } from '../contract.js';
import { toText } from './columns.js';
import { foreignKeysTo } from './foreign-keys.js';
import type { Table } from './table.js';

type Changes = readonly Change<SqlRow>[];

/** Groups rows so that each refers only to rows of earlier groups. Rows in a cycle come last. PostgreSQL needs only one group. */
export async function treeLevels(tx: SqlConnection, table: Table, changes: Changes): Promise<Changes[]> {
  if (table.dialect === 'postgres' || !table.isTree || changes.length < 2) return [changes];
  const nodes = changes.map((change) => ({ change, parents: 0, children: [] as number[] }));
  const valueOf = ({ row }: Change<SqlRow>, names: readonly string[]): string | undefined => {
    const texts = names.map((name) => toText(table.column(name), row?.[name]));
    return texts.includes(null) ? undefined : JSON.stringify(texts);
  };
  for (const { id, columns, ownColumns } of await foreignKeysTo(tx, table)) {
    if (id !== table.layout.id) continue;
    const byValue = new Map(nodes.map((node) => [valueOf(node.change, columns), node]));
    byValue.delete(undefined);
    for (const [index, node] of nodes.entries()) {
      const parent = byValue.get(valueOf(node.change, ownColumns));
      if (parent === undefined || parent === node) continue;
      parent.children.push(index);
      node.parents++;
    }
  }
  const levels: (typeof nodes)[] = [];
  for (let level = nodes.filter(({ parents }) => parents === 0); level.length > 0;) {
    levels.push(level);
    level = level
      .flatMap(({ children }) => children.flatMap((index) => nodes[index] ?? []))
      .filter((child) => --child.parents === 0);
  }
  levels.push(nodes.filter(({ parents }) => parents > 0));
  return levels.map((level) => level.map(({ change }) => change));
}
