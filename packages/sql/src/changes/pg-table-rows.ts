/**
 * Reads tables within a snapshot, and locks only the one that is being read.
 *
 * A snapshot does not protect a table without a lock: after TRUNCATE or a rewrite it looks empty. So each table is compared with
 * the snapshot's catalog once it is locked, and the load begins again if it has changed.
 */
import { describeError } from '@quorate/runtime';
import { quoteIdentifier, sqlStateOf } from '@quorate/sql';
import { PgChangesError } from './pg-changes-contract.js';
import type { ReaderSettings } from './pg-changes-settings.js';
import { type CatalogTable, type Publication, stampOf } from './pg-publication.js';
import { literal, type ReplicationSession, type TextRow } from './pg-replication-session.js';
import { blocksOf, copiedPages, fetchedPages, type Page } from './pg-table-pages.js';
import { labelOf } from './pg-table-states.js';

const INSUFFICIENT_PRIVILEGE = '42501';
/** A table, column, schema or operator is gone, or a type no longer fits the row filter. */
const CHANGED_DEFINITION = /^(?:42P01|42703|3F000|42883|42804)$/;
/** The time between two checks for statements that wait for the load's lock. */
const YIELD_CHECK_MS = 1_000;

/** A query with a row if a statement waits for a table that the process `holder`, an SQL expression, has locked. */
export const blockedBy = (holder: string): string =>
  `select from pg_locks where not granted and locktype = 'relation' and ${holder} = any(pg_blocking_pids(pid))`;

/** The rows of all tables, parents first. Ends the session's transaction. Throws `LOAD_INTERRUPTED`. */
export async function* readTables(
  session: ReplicationSession,
  publication: Publication,
  settings: ReaderSettings,
): AsyncGenerator<Page, void, undefined> {
  const { states, loads, runtime } = settings;
  const tables = publication.parentsFirst().filter((table) => !settings.held.tables.has(labelOf(table)));
  const changed = (table: CatalogTable, cause?: unknown): PgChangesError => {
    loads.volatile.add(table.oid);
    return interrupted(`table ${labelOf(table)} was altered or truncated before its rows were read`, cause);
  };
  const run = (table: CatalogTable, statement: string): Promise<TextRow[]> =>
    session.query(statement).catch((cause: unknown) => {
      throw CHANGED_DEFINITION.test(sqlStateOf(cause) ?? '')
        ? changed(table, cause)
        : explainPrivilege(cause);
    });

  states.waiting(tables, 'its turn to be loaded');
  for (const table of tables)
    if (loads.volatile.has(table.oid)) await run(table, `${queryOf(table)} limit 0`);
  // Rolling back to the savepoint releases the locks that were taken after it.
  await session.query('savepoint quorate_copy');
  for (const table of tables) {
    await run(table, `${queryOf(table)} limit 0`);
    await session.query('rollback to quorate_copy');
  }

  let checkedAt = runtime.monotonic();
  for (const known of tables) {
    const { schema, name, primaryKey } = known;
    const columns = known.columns.map((column) => ({
      name: column.name,
      typeOid: column.typeOid,
      key: column.key,
    }));
    const table = { schema, name, columns, primaryKey };
    let count = 0;
    states.loading(known, count);
    // This takes the lock, also where the cursor is not read.
    await run(known, `declare quorate_copy no scroll cursor for ${queryOf(known)}`);
    if ((await run(known, replacedFiles(known))).length > 0) throw changed(known);
    const [{ blocks } = {}] =
      columns.length === 0 ? [] : await run(known, blocksOf(known.oid, session.version, settings));
    const types = known.columns.map(({ declared }) => declared);
    const where = (condition: string): string => queryOf(known, condition);
    const pages =
      blocks === undefined
        ? fetchedPages(session, table, settings)
        : copiedPages(session, { table, types, where }, Number(blocks), settings);
    for await (const page of pages) {
      states.loading(known, (count += page.count));
      yield page;
      if (!loads.mayYield || runtime.monotonic() - checkedAt < YIELD_CHECK_MS) continue;
      checkedAt = runtime.monotonic();
      if ((await session.query(blockedBy('pg_backend_pid()'))).length === 0) continue;
      loads.yields++;
      throw interrupted(`it gave way to a statement that waited for its lock on ${labelOf(known)}`);
    }
    await session.query('rollback to quorate_copy');
  }
  await session.query('commit');
  for (const table of tables) loads.stamps.set(table.oid, stampOf(table));
  loads.finished();
}

/** A table in a statement, without the tables that inherit from it. */
export const scopeOf = ({ schema, name, partitioned }: CatalogTable): string =>
  `${partitioned ? '' : 'only '}${quoteIdentifier('postgres', schema, name)}`;

/** The query that reads a table as the publication has it. */
function queryOf(table: CatalogTable, condition = 'true'): string {
  const { filter, columns } = table;
  const list = columns.map((column) => quoteIdentifier('postgres', column.name)).join(', ');
  return `select ${list} from ${scopeOf(table)} where (${filter ?? 'true'}) and ${condition}`;
}

/** A query with a row if a table is not the snapshot's any more. `pg_class` is read as of the snapshot, the functions as of now. */
function replacedFiles({ oid, schema, name, partitions }: CatalogTable): string {
  const oids = [oid, ...partitions.map((partition) => partition.oid)];
  return `select from pg_class where oid = any('{${oids.join()}}') and (nullif(relfilenode, 0) is distinct from pg_relation_filenode(oid)
    or ${literal(quoteIdentifier('postgres', schema, name))}::regclass::oid <> '${oid}')`;
}

/** The error for a load that has to begin again. */
export function interrupted(why: string, cause?: unknown): PgChangesError {
  return new PgChangesError('LOAD_INTERRUPTED', `the load begins again: ${why}`, { cause });
}

function explainPrivilege(cause: unknown): unknown {
  if (sqlStateOf(cause) !== INSUFFICIENT_PRIVILEGE) return cause;
  return new PgChangesError(
    'TABLE_UNREADABLE',
    `the copy would lack rows: ${describeError(cause)}. The role needs \`grant select\` on the table, and ` +
      '`alter role … bypassrls` if the table has row-level security',
    { cause },
  );
}
