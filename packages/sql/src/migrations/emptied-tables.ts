/**
 * The words for tables that were emptied, usually by a test suite. Nothing puts their rows back, because after an accident in
 * production that would hide the loss of fences and inboxes.
 */
import { describeError } from '@quorate/runtime';
import { mysqlErrorNumber, sqlStateOf } from '../core/classify.js';
import { MigrationError } from '../core/migrations.js';

const ADVICE =
  'In a test suite, create the database again, and from then on spare the tables that the manual lists under "Empty the tables ' +
  'between tests". In production, restore the database from a backup';

/** The message for a table that has lost the rows which its migration inserted. */
export function emptiedTableMessage(table: string): string {
  return `the table ${table} was emptied, and Quorate needs the rows that its migration put there. ${ADVICE}`;
}

/** A table or index, a column, a function, or another object exists already. */
const POSTGRES_DUPLICATES = new Set<string | undefined>(['42P07', '42701', '42723', '42710']);
/** A table, a column or an index exists already, or one that a migration drops is gone. */
const MYSQL_DUPLICATES = new Set<number | undefined>([1050, 1060, 1061, 1091]);
const SQLITE_DUPLICATE = /\b(?:table|index|trigger) \S+ already exists|duplicate column name/;

/** Explains the error of one of the toolkit's migrations that has met its own result. Returns other errors as they are. */
export function explainRepeat(set: string, error: unknown): unknown {
  const isRepeat =
    POSTGRES_DUPLICATES.has(sqlStateOf(error)) ||
    MYSQL_DUPLICATES.has(mysqlErrorNumber(error)) ||
    SQLITE_DUPLICATE.test(String(error));
  if (!isRepeat) return error;
  return new MigrationError(
    'MIGRATION_UNRECORDED',
    `a migration of ${set} finds its result in the database, but no record that it ran (${describeError(error)}). If that name ` +
      `belongs to your application, give Quorate its own tables with the option schema. Otherwise the table quorate_migration was emptied. ${ADVICE}`,
    { cause: error },
  );
}
