/** Empties the tables of a copy. */
import { quoteIdentifier, type SqlConnection, type SqlRow } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import type { ChangeBatch } from '../contract.js';
import { verb } from './statements.js';
import type { Table } from './table.js';

/** Empties the tables that a batch says, children first. Refuses tables that should be empty and are not. */
export async function clearTables(
  tx: SqlConnection,
  tables: readonly Table[],
  { reset, expectsEmpty }: Pick<ChangeBatch<SqlRow>, 'reset' | 'expectsEmpty'>,
  isTruncated: (table: Table) => boolean = () => false,
): Promise<void> {
  for (const table of tables.toReversed()) {
    const { path, scope, layout, dialect } = table;
    if (expectsEmpty === true && (await tx.query(`select 1 from ${scope} limit 1`)).rowCount > 0)
      throw new OutboxError(
        'TARGET_NOT_EMPTY',
        `${path} has rows, but no position says that they are a copy of this source. Check the address and the run's name; ` +
          'if both are right, empty the table',
      );
    // MySQL checks foreign keys row by row, so it cannot empty a table that refers to itself.
    const settings = layout.parents.includes(layout.id) ? ['foreign_key_checks = 0'] : [];
    if (reset === true || isTruncated(table))
      await tx.query(`${verb(dialect, 'delete', settings)} from ${scope}`);
  }
}

/** The error for emptying tables for a new load, if other tables refer to their rows, which the source may still have. */
export async function findReferenced(
  tx: SqlConnection,
  tables: readonly Table[],
): Promise<OutboxError | undefined> {
  for (const { path, layout, dialect } of tables)
    for (const {
      id,
      name,
      path: other = quoteIdentifier(dialect, name),
      ownColumns = [],
    } of layout.referrers) {
      if (tables.some((table) => table.layout.id === id)) continue;
      const refers = ownColumns.map((column) => `${quoteIdentifier(dialect, column)} is not null`);
      if (
        (await tx.query(`select 1 from ${other} where ${['true', ...refers].join(' and ')} limit 1`))
          .rowCount > 0
      )
        return new OutboxError(
          'TABLE_REFERENCED',
          `a new load that comes in parts has to empty ${path}, and rows of ${other} refer to it. Let one process serve the ` +
            'target, so that the load is merged into the rows; or drop the foreign key until the load is done',
        );
    }
  return undefined;
}
