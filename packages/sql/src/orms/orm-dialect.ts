/** Finds the dialect of an ORM's transaction, so that its user need not name it. */
import { InvalidOptionError } from '@quorate/runtime';
import type { Dialect, ServerDialect } from '../contract.js';

/** The dialect in which a name is quoted as `name`, and the first parameter is written as `parameter`. */
export function dialectOfSyntax(
  name: string | undefined,
  parameter: string | undefined,
): Dialect | undefined {
  if (parameter === '$1') return 'postgres';
  if (parameter !== '?') return undefined;
  return name?.startsWith('`') === true ? 'mysql' : 'sqlite';
}

/**
 * The dialect that was found, or else the one that was given, or else PostgreSQL.
 * @throws InvalidOptionError for SQLite, and if the two differ
 */
export function ormDialect(given: ServerDialect | undefined, found: Dialect | undefined): ServerDialect {
  if (found === undefined) return given ?? 'postgres';
  // SQLite takes much of either dialect, so a user who names one is believed.
  if (found === 'sqlite') {
    if (given !== undefined) return given;
    throw new InvalidOptionError(
      'tx',
      'a transaction on SQLite',
      'one on PostgreSQL, MySQL or MariaDB; on SQLite, use db.transaction of sqliteDatabase',
    );
  }
  if (given !== undefined && given !== found)
    throw new InvalidOptionError('dialect', given, `"${found}", as the transaction is, or left out`);
  return found;
}
