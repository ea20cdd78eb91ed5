/**
 * Rows of a client that renames columns, as `postgres.camel` does. Such a row has `totalCents`, and `@quorate/sql` adds a hidden
 * `total_cents`. A `change` may use either.
 */
import type { SqlConnection, SqlRow } from '@quorate/sql';
import { ownNames } from '@quorate/sql/internal';

/** The visible name for each hidden one. */
export type Spellings = ReadonlyMap<string, string>;

/** Makes both names of a column stand for one value. */
export function linkSpellings(row: object): Spellings {
  const spellings = new Map<string, string>();
  const values = row as SqlRow;
  const visible = Object.keys(row);
  if (Object.getOwnPropertyNames(row).length === visible.length) return spellings;
  for (const name of visible) {
    for (const own of ownNames(name)) {
      if (Object.getOwnPropertyDescriptor(row, own)?.enumerable !== false || spellings.has(own)) continue;
      spellings.set(own, name);
      Reflect.defineProperty(row, own, {
        get: () => values[name],
        set: (value: unknown) => void (values[name] = value),
      });
    }
  }
  return spellings;
}

/** The values, also under the visible names of their columns. */
export function inBothSpellings(
  values: readonly (readonly [string, unknown])[],
  spellings: Spellings,
): SqlRow {
  const visible = values.map(([name, value]) => [spellings.get(name) ?? name, value] as const);
  return Object.fromEntries([...values, ...visible]);
}

/** The table's own name for each of `names` that the client may have renamed. Only the table knows: a column may be called "totalCents". */
export async function columnNames(
  connection: SqlConnection,
  from: string,
  names: readonly string[],
  spellings: Spellings,
): Promise<ReadonlyMap<string, string>> {
  // `line_1` becomes `line1`.
  const doubtful = spellings.size === 0 ? [] : names.filter((name) => /[A-Z\d-]/.test(name));
  if (doubtful.length === 0 || connection.dialect !== 'postgres') return new Map();
  const { rows } = await connection.query<{ readonly name: string }>(
    'select attname::text as name from pg_attribute where attrelid = $1::text::regclass and attnum > 0 and not attisdropped',
    [from],
  );
  const columns = rows.map(({ name }) => name);
  const bare = (name: string): string => name.replaceAll(/[_-]/g, '').toLowerCase();
  return new Map(
    doubtful.map((name) => {
      const alike = columns.filter((column) => bare(column) === bare(name));
      return [name, alike.length === 1 ? (alike[0] ?? name) : name];
    }),
  );
}
