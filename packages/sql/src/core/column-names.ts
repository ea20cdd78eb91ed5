/**
 * Rows of a client that renames columns, as `postgres.camel` does. Our statements name their columns in snake case, and read
 * them under those names. The user's statements run through the same handles, and keep the names that the user expects.
 */
import { SqlError } from '../errors.js';

const RENAMED = /[A-Z-]/;

/** Undoes camel case, Pascal case, kebab case and upper case. */
export function snakeCase(name: string): string {
  return name.replaceAll(/(?<=[a-z\d])(?=[A-Z])|-/g, '_').toLowerCase();
}

/**
 * Lets each renamed column also be read under its name in snake case. These names are not enumerable.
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
    if (!RENAMED.test(name) || snakeCase(name) in first) continue;
    const own = snakeCase(name);
    for (const row of rows as readonly Record<string, unknown>[])
      Reflect.defineProperty(row, own, { value: row[name], writable: true, configurable: true });
  }
  return rows;
}
