/** Several tables as the target of one log. */
import { OutboxError } from '@quorate/outbox-and-event-sync';
import { booleanOption, functionOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import type { SqlConnection, SqlDatabase, SqlRow } from '@quorate/sql';
import { databaseOption, parentsFirst } from '@quorate/sql/internal';
import type { SourceTable, SyncTarget } from './contract.js';
import { type Copy, loadRows, replayChanges } from './replay-log.js';
import { clearTables, sqlTarget, TIMEOUT_MS } from './sql-target.js';
import { Table } from './table.js';

/** Options of {@link sqlTables}. */
export interface SqlTablesOptions {
  /** PostgreSQL, MySQL or MariaDB. */
  readonly db: SqlDatabase;
  /**
   * Names the copy of a table, and the columns beside the key that it has.
   * @defaultValue the same name and all columns; in PostgreSQL also the same schema, unless that is `public`
   */
  readonly copyOf?: (table: SourceTable) => {
    readonly table: string;
    readonly schema?: string;
    readonly columns?: readonly string[];
  };
  /**
   * Accepts copies that have triggers. The rows already show what the source's triggers did, so the same triggers in the
   * copy would do it twice.
   * @defaultValue false: such a copy is refused with `TABLE_HAS_TRIGGERS`
   */
  readonly allowTriggers?: boolean;
}

/**
 * The target for `pgTablesSource`. Each transaction of the source is stored whole and in order, so foreign keys hold. The
 * tables must exist with the source's primary keys, be empty at first, and be written by nobody else.
 */
export function sqlTables(options: SqlTablesOptions): SyncTarget<SqlRow> {
  optionNames('options', options, { db: true, copyOf: true, allowTriggers: true });
  const db = databaseOption('db', options.db);
  const copyOf = functionOption(
    'copyOf',
    options.copyOf ??
      (({ schema, name }: SourceTable) => ({
        table: name,
        ...(db.dialect === 'postgres' && schema !== 'public' && { schema }),
      })),
  );
  const allowTriggers = booleanOption('allowTriggers', options.allowTriggers ?? false);
  let known:
    | { readonly sources: string; readonly byId: ReadonlyMap<string | undefined, Table>; readonly copy: Copy }
    | undefined;

  async function describe(
    tx: SqlConnection,
    sources: readonly SourceTable[],
  ): Promise<NonNullable<typeof known>> {
    const byId = new Map<string | undefined, Table>();
    for (const source of sources) {
      const table = await Table.read(tx, { ...copyOf(source), only: true });
      table.checkSource(source);
      if (!allowTriggers) table.checkNoTriggers();
      if ([...byId.values()].some(({ path }) => path === table.path))
        throw new InvalidOptionError(
          'copyOf',
          table.path,
          'a function that gives each table a copy of its own',
        );
      byId.set(source.id, table);
    }
    const tables = parentsFirst([...byId.values()], (child, parent) =>
      child.layout.parents.includes(parent.layout.id),
    );
    const tableOf: Copy['tableOf'] = ({ table }) => {
      const found = byId.get(table);
      if (found === undefined)
        throw new OutboxError('TABLE_MISSING', `the batch does not describe table ${String(table)}`);
      return found;
    };
    return { sources: JSON.stringify(sources), byId, copy: { tables, tableOf } };
  }

  return sqlTarget(db, TIMEOUT_MS, async (tx, batch) => {
    const { tables, log, changes, truncated = [] } = batch;
    if (tables === undefined || log === undefined)
      throw new InvalidOptionError('from', log, 'a pgTablesSource');
    const current = known?.sources === JSON.stringify(tables) ? known : await describe(tx, tables);
    // After a failure the catalog is read again, because somebody may have changed the tables.
    known = undefined;
    await clearTables(tx, current.copy.tables, batch, (table) =>
      truncated.some((id) => current.byId.get(id) === table),
    );
    if (log === 'rows') await loadRows(tx, current.copy, changes);
    const conflicts = log === 'rows' ? [] : await replayChanges(tx, current.copy, changes);
    known = current;
    return conflicts;
  });
}
