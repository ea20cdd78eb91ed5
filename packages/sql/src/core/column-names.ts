/**
 * Rows of a client that renames columns, as `postgres.camel` does. Our statements name their columns in snake case or camel
 * case, and read them under those names. The user's statements run through the same handles, and keep the names that the user expects.
 */
import { isBytes } from '@quorate/runtime/internal';
import { SqlError } from '../errors.js';

const RENAMED = /[A-Z-]/;

/** Undoes camel case, Pascal case, kebab case and upper case. */
function snakeCase(name: string): string {
  return name.replaceAll(/(?<=[a-z\d])(?=[A-Z])|-/g, '_').toLowerCase();
}

/** The names that a renamed column may have had. */
export function ownNames(name: string): string[] {
  return [snakeCase(name), name.charAt(0).toLowerCase() + name.slice(1)];
}

/**
 * Lets each renamed column also be read under its own name. These names are not enumerable.
 * @throws SqlError with the code `UNEXPECTED_ROW` for rows that have no names, such as arrays
 */
export function withOwnNames(rows: readonly unknown[]): readonly unknown[] {
  const [first] = rows;
  // MySQL answers CALL with the procedure's sets of rows, and then a header.
  if (rows.length === 0 || (Array.isArray(first) && !Array.isArray(rows.at(-1)))) return rows;
  if (typeof first !== 'object' || first === null || Array.isArray(first))
    throw new SqlError(
      'UNEXPECTED_ROW',
      `the client returned a row as ${Array.isArray(first) ? 'an array' : typeof first}, without the names of its columns; ` +
        'turn off options such as rowsAsArray for this client. The statement ran: roll the transaction back',
    );
  for (const name of Object.keys(first)) {
    if (!RENAMED.test(name)) continue;
    for (const own of ownNames(name)) {
      if (own in first) continue;
      for (const row of rows as readonly Record<string, unknown>[])
        Reflect.defineProperty(row, own, { value: row[name], writable: true, configurable: true });
    }
  }
  return rows;
}

/**
 * The rows of a statement that ran in the user's transaction, whose client may rename or nest columns in any way. A missing
 * column would read as "no such row", and work would be dropped.
 * @throws SqlError with the code `UNEXPECTED_ROW` if the rows lack one of `columns`
 */
export function rowsWith<Row extends object>(
  { rows }: { readonly rows: readonly Row[] },
  ...columns: readonly (keyof Row & string)[]
): readonly Row[] {
  const [first] = rows;
  const missing = first && columns.find((name) => first[name] === undefined);
  if (first === undefined || missing === undefined) return rows;
  throw new SqlError(
    'UNEXPECTED_ROW',
    `the client returned a row with ${JSON.stringify(Object.keys(first))} and without "${missing}"; ` +
      'turn off nestTables, or its own way to rename columns. The statement ran: roll the transaction back',
  );
}

/**
 * The value of a binary column of MySQL or SQLite.
 * @throws SqlError with the code `UNEXPECTED_ROW` if the client has turned it into text, which loses bytes
 */
export function binaryOf(value: unknown): Uint8Array {
  if (isBytes(value)) return value;
  throw new SqlError(
    'UNEXPECTED_ROW',
    `the client returned a binary column as ${typeof value}; pass a client whose typeCast leaves BLOB columns alone`,
  );
}
