/**
 * Reads tables within a snapshot, and locks only the one that is being read.
 *
 * A snapshot does not protect a table without a lock: after TRUNCATE or a rewrite it looks empty. So each table is compared with
 * the snapshot's catalog once it is locked, and the load begins again if it has changed.
 */
import { describeError } from '@quorate/runtime';
import { quoteIdentifier, sqlStateOf } from '@quorate/sql';
import type { ParserOf, PgChange, PgRow } from '../core/pgoutput.js';
import { PgChangesError } from './pg-changes-contract.js';
import type { ReaderSettings } from './pg-changes-settings.js';
import type { CatalogTable, Publication } from './pg-publication.js';
import { literal, type ReplicationSession } from './pg-replication-session.js';
import { labelOf } from './pg-table-states.js';

const INSUFFICIENT_PRIVILEGE = '42501';
/** A table, column, schema or operator is gone, or a type no longer fits the row filter. */
const CHANGED_DEFINITION = /^(?:42P01|42703|3F000|42883|42804)$/;
/** The rows of a first fetch, whose size is not known yet. */
const FIRST_ROWS = 32;
/** After a large page the consumer has this long to pass it on, so that the next is parsed while it waits, not before. */
const HEAD_START_MS = 5;
const LARGE_PAGE_ROWS = 1_000;
/** The time between two checks for statements that wait for the load's lock. */
const YIELD_CHECK_MS = 1_000;
const BLOCKED_BY_US = `select from pg_locks where not granted and locktype = 'relation' and pg_backend_pid() = any(pg_blocking_pids(pid))`;

/** The rows of all tables as inserts, parents first. Ends the session's transaction. Throws `LOAD_INTERRUPTED`. */
export async function* readTables(
  session: ReplicationSession,
  publication: Publication,
  settings: ReaderSettings,
): AsyncGenerator<PgChange[], void, undefined> {
  const { states, loads, runtime } = settings;
  const tables = publication.parentsFirst();
  const changed = (table: CatalogTable, cause?: unknown): PgChangesError => {
    loads.volatile.add(table.oid);
    return interrupted(`table ${labelOf(table)} was altered or truncated before its rows were read`, cause);
  };
  const run = (table: CatalogTable, statement: string): Promise<unknown[]> =>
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
    await run(known, `declare quorate_copy no scroll cursor for ${queryOf(known)}`);
    if ((await run(known, replacedFiles(known))).length > 0) throw changed(known);
    for await (const rows of pages(session, settings)) {
      states.loading(known, (count += rows.length));
      yield rows.map((row) => ({ kind: 'insert', table, row }));
      if (!loads.mayYield || runtime.monotonic() - checkedAt < YIELD_CHECK_MS) continue;
      checkedAt = runtime.monotonic();
      if ((await session.query(BLOCKED_BY_US)).length === 0) continue;
      loads.yields++;
      throw interrupted(`it gave way to a statement that waited for its lock on ${labelOf(known)}`);
    }
    await session.query('rollback to quorate_copy');
  }
  await session.query('commit');
  loads.finished();
}

/** The query that reads a table as the publication has it. */
function queryOf({ schema, name, partitioned, filter, columns }: CatalogTable): string {
  const list = columns.map((column) => quoteIdentifier('postgres', column.name)).join(', ');
  const from = `${partitioned ? '' : 'only '}${quoteIdentifier('postgres', schema, name)}`;
  return `select ${list} from ${from}${filter === null ? '' : ` where ${filter}`}`;
}

/** A query with a row if a table is not the snapshot's any more. `pg_class` is read as of the snapshot, the functions as of now. */
function replacedFiles({ oid, schema, name, partitions }: CatalogTable): string {
  const oids = [oid, ...partitions.map((partition) => partition.oid)];
  return `select from pg_class where oid = any('{${oids.join()}}') and (nullif(relfilenode, 0) is distinct from pg_relation_filenode(oid)
    or ${literal(quoteIdentifier('postgres', schema, name))}::regclass::oid <> '${oid}')`;
}

/** The rows of the cursor. The server reads the next page while the consumer works on one. */
async function* pages(
  session: ReplicationSession,
  { maxChanges, maxBufferedBytes, types, health, runtime }: ReaderSettings,
): AsyncGenerator<PgRow[], void, undefined> {
  let bytes = 0;
  const parserOf: ParserOf = (typeOid) => {
    const parse = types?.getTypeParser(typeOid);
    return (text) => {
      bytes += text.length;
      return parse === undefined ? text : parse(text);
    };
  };
  const fetch = (rows: number): Promise<PgRow[]> => {
    bytes = 1;
    const count = Math.max(1, Math.min(maxChanges, Math.floor(rows)));
    return session.query<PgRow>(`fetch ${count} from quorate_copy`, { parserOf });
  };
  for (let rows = await fetch(FIRST_ROWS); rows.length > 0;) {
    health.succeeded();
    const count = (rows.length * maxBufferedBytes) / 4 / bytes;
    let next: Promise<PgRow[]> | undefined;
    const fetchNext = (): Promise<PgRow[]> => (next ??= fetch(count));
    const prefetch = (): void => void fetchNext().catch(() => undefined);
    if (rows.length < LARGE_PAGE_ROWS) prefetch();
    const timer = next === undefined ? runtime.setTimer(HEAD_START_MS, prefetch) : undefined;
    try {
      yield rows;
    } finally {
      timer?.cancel();
    }
    rows = await fetchNext();
  }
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
