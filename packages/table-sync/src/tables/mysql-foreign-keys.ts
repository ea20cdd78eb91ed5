/** Reads foreign keys from the `information_schema` of MySQL and MariaDB. */
import type { SqlConnection } from '@quorate/sql';

/** A foreign key, with the names and rules that the server shows. */
interface MysqlForeignKey {
  readonly name: string;
  readonly schema: string;
  readonly table: string;
  readonly ownColumns: readonly string[];
  readonly parentSchema: string;
  readonly parent: string;
  /** The columns that it refers to. */
  readonly columns: readonly string[];
  readonly deleteRule: string;
  readonly updateRule: string;
}

/** Some keys, and the facts by which the server finds the table of a name. */
interface MysqlForeignKeys {
  readonly keys: readonly MysqlForeignKey[];
  readonly currentSchema: string;
  readonly ignoresCase: boolean;
}

/** Reads the keys of a database; with `only`, those that one table has (`table_name`), or those that refer to it. */
export async function readMysqlForeignKeys(
  tx: SqlConnection,
  database: string | null,
  only?: { readonly side: 'table_name' | 'referenced_table_name'; readonly table: string },
): Promise<MysqlForeignKeys> {
  const select = async (columns: string, from: string, order: string): Promise<string[][]> => {
    const list = `table_name, constraint_name, ${columns}`
      .split(', ')
      .map((column, at) => `convert(${column} using utf8mb4) as c${at}`);
    const { rows } = await tx.query(
      `select ${list.join(', ')} from information_schema.${from}${only ? ` and ${only.side} = ?` : ''} order by ${order}`,
      only ? [database, only.table] : [database],
    );
    return rows.map((row) => Object.values(row).map(String));
  };
  const rules = await select(
    'constraint_schema, referenced_table_name, delete_rule, update_rule, database(), @@lower_case_table_names',
    'referential_constraints where constraint_schema = coalesce(?, database())',
    '1, 2',
  );
  if (rules[0] === undefined) return { keys: [], currentSchema: '', ignoresCase: false };
  const parts = await select(
    'referenced_table_schema, column_name, referenced_column_name',
    'key_column_usage where table_schema = coalesce(?, database()) and referenced_table_name is not null',
    'ordinal_position',
  );
  const pairsByKey = new Map<string, string[][]>();
  for (const [table, name, ...pair] of parts) {
    const id = JSON.stringify([table, name]);
    pairsByKey.set(id, [...(pairsByKey.get(id) ?? []), pair]);
  }
  const keys = rules.map(
    ([table = '', name = '', schema = '', parent = '', deleteRule = '', updateRule = '']) => {
      const pairs = pairsByKey.get(JSON.stringify([table, name])) ?? [];
      const parentSchema = pairs[0]?.[0] ?? '';
      const ownColumns = pairs.map(([, own = '']) => own);
      const columns = pairs.map(([, , referred = '']) => referred);
      return { name, schema, table, ownColumns, parentSchema, parent, columns, deleteRule, updateRule };
    },
  );
  const [currentSchema = '', lowerCaseTableNames] = rules[0].slice(-2);
  return { keys, currentSchema, ignoresCase: lowerCaseTableNames !== '0' };
}
