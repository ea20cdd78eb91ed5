/** Tells errors that a copy would give again from passing ones, and remembers which table gave them. */
import { describeError, QuorateError } from '@quorate/runtime';
import { isForeignKeyViolation, isUniqueViolation, mysqlErrorNumber, sqlStateOf } from '@quorate/sql';
import { OutboxError, WriteRefusedError } from '../errors.js';
import type { Table } from '../tables/table.js';
import { constraintError } from './sql-target.js';

const OUR_REFUSALS = /^(?:TABLE|COLUMN|KEY|VALUE|UNIQUE|FOREIGN_KEY)_/;
/** SQLSTATEs about the connection, the transaction, locks or the server. */
const PASSING = /^(?:08|2[568]|3[BD]|40|42P05|5[378]|55P03|55006|70|HY|X[AX])/;
/** MySQL gives these no state of their own: a missing default, a wrong value, a generated column, a check. */
const MYSQL_REFUSALS = [1364, 1366, 3105, 3819];
/** A missing object or right. A new value of an identity is in the same class. */
const DEFINITION = /^42(?!8C9)/;

const DATA_EXCEPTION = '22';
/** A value that would be cut, and characters that a column lacks, in a write and in a comparison. */
const MYSQL_UNFIT_VALUES = [1265, 1366, 1267, 1270, 1271, 3988];

const culprits = new WeakMap<object, string>();
const namingTheirValue = new WeakSet<object>();

/** Whether the same write would fail again. */
export function isRefusal(error: unknown): boolean {
  if (error instanceof OutboxError) return OUR_REFUSALS.test(error.code);
  if (error instanceof QuorateError && error.code === 'SCHEMA_MISSING') return false;
  const state = sqlStateOf(error);
  return (
    state !== undefined && (!PASSING.test(state) || MYSQL_REFUSALS.includes(mysqlErrorNumber(error) ?? 0))
  );
}

/** Whether the server has refused a value that a column's type cannot hold. */
export function isUnfitValue(error: unknown): boolean {
  return (
    sqlStateOf(error)?.startsWith(DATA_EXCEPTION) === true ||
    MYSQL_UNFIT_VALUES.includes(mysqlErrorNumber(error) ?? 0)
  );
}

/** Notes `table` as the culprit of an error, and returns the error. */
export function blame<Thrown>(table: Table, error: Thrown): Thrown {
  culprits.set(Object(error) as object, table.path);
  return error;
}

/** Notes that an error names its value and says what to do, and returns the error. */
export function markNamed<Thrown extends Error>(error: Thrown): Thrown {
  namingTheirValue.add(error);
  return error;
}

/** Whether {@link markNamed} has seen an error. */
export const isNamed = (error: unknown): boolean => namingTheirValue.has(Object(error) as object);

/** Notes `table` as the culprit if `work` fails. */
export function blaming<T>(table: Table, work: Promise<T>): Promise<T> {
  return work.catch((error: unknown) => {
    throw blame(table, error);
  });
}

/** The `path` that {@link blaming} has noted for an error. */
export const culpritOf = (error: unknown): string | undefined => culprits.get(Object(error) as object);

/** Gives a refusal one of our codes. `tables` are `id`s. */
export function refused(error: unknown, tables: readonly string[]): WriteRefusedError {
  const { code, message, cause } =
    constraintError(error) ??
    new OutboxError(
      'WRITE_REFUSED',
      `the copy refuses a write${tables.length > 0 ? ` to ${tables.join(', ')}` : ''}: ${describeError(error)}` +
        (isNamed(error)
          ? ''
          : ". Give the copy the source's types and constraints, and its role the right to write"),
      { cause: error },
    );
  // For violated keys, the writer has already asked for every reload that could help.
  const isKey = isUniqueViolation(error) || isForeignKeyViolation(error);
  const mayReload =
    error instanceof OutboxError
      ? code === 'VALUE_DOES_NOT_FIT'
      : !isKey && !DEFINITION.test(sqlStateOf(error) ?? '');
  return new WriteRefusedError({ code, reason: message.replace(`${code}: `, ''), tables, mayReload }, cause);
}
