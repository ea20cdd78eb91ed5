import {
  backoff,
  booleanOption,
  type ErrorReporter,
  errorReporter,
  type ErrorReportOptions,
  numberOption,
  optionNames,
  type Runtime,
  sleep,
  systemRuntime,
} from '@quorate/runtime';
import { boundedDatabase } from '../bounded-database.js';
import { takeClusterLease } from '../server/cluster-lease.js';
import type { Dialect, SqlConnection, SqlDatabase, SqlResult, SqlTransaction } from '../contract.js';
import { databaseOption } from '../drivers/connection-options.js';
import { isUndefinedTable } from '../core/classify.js';
import { withPlaceholders } from '../core/dialects.js';
import { toSafeInteger } from '../core/integer.js';
import { type AppliedMigration, pendingMigrations, type PreparedMigration } from '../core/migrations.js';
import { checkEngine, engineNamed, engineOf } from '../server/engines.js';
import { SqlError } from '../errors.js';
import { theirs } from '../in-schema.js';
import { explainRepeat } from './emptied-tables.js';
import { keptRights } from './kept-rights.js';
import { inShortAttempts, MYSQL_LIMITS, POSTGRES_LIMITS, runOnLiveTables } from './live-tables.js';
import { checkSameWay, checkSearchPath } from './migration-place.js';
import { type MigrationSet, type PreparedSet, prepareSet } from './migration-set.js';
import { type MigrationLimits, type Watch, watched } from './migration-watch.js';
import { runSteps } from './steps.js';
import { checkOwnSession } from '../pool/own-session.js';
import { keptForGood } from '../pool/pool-share.js';

/** The migrations to run, and how. */
export interface MigrateOptions extends MigrationSet, ErrorReportOptions {
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
  /** Ends the wait for another process that migrates, and gives up a migration in progress. */
  readonly signal?: AbortSignal;
  /**
   * How long the server may be silent before the call fails with a `DeadlineError`, in milliseconds. A statement of a
   * migration may take longer, for as long as the server says over a second connection that it works on it. While no second
   * connection can be had, that statement has no limit.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number;
  /**
   * Makes the toolkit's tables also on an engine that is refused by name, such as Vitess. No guarantee is given there.
   * @defaultValue false
   */
  readonly anyEngine?: boolean;
}

/** The result of {@link migrate}. */
export interface MigrateResult {
  /** The migrations that this call ran to their end, or upgraded from an earlier text. */
  readonly applied: readonly number[];
}

/**
 * Locks belong to the whole server: the name carries the database. It is at most 64 characters long, alike in upper
 * and lower case, and hashed with SHA2, because MySQL has no SHA1 and MD5 from 9.6 on.
 */
const MYSQL_LOCK_NAME = `concat('quorate:', left(sha2(database(), 256), 40))`;
/** How long one call of GET_LOCK waits, in seconds. It is limited, so that no proxy takes the connection for dead. */
const GET_LOCK_SECONDS = 10;

/**
 * Brings a database to the latest version of a set of migrations. Forward only, and safe to call from any number
 * of processes at once, on every start: they take turns, and each migration runs once. When there is nothing to
 * do it costs one query and takes no lock.
 *
 * PostgreSQL: each migration runs in a transaction of its own together with the note that it ran, so that it ran
 * or it did not; SQLite does the same. MySQL and MariaDB commit at every DDL statement: progress is noted statement by statement, and
 * the next call goes on where a failed one stopped. If a process died during a statement that adds or drops a table, column or
 * index, the next call finds its result in the catalog. Other DDL during which a process died may run twice.
 *
 * The toolkit's own migrations wait for a table's lock in short attempts, so that a dump does not hold up other writers. The
 * first such wait is reported to `onError` or `logger`.
 *
 * @throws MigrationError `MIGRATION_CHANGED` when one that ran was changed since; `MIGRATION_OUT_OF_ORDER` when
 * one was inserted before one that ran; `MIGRATION_UNSUPPORTED` when one has no SQL for this dialect. `MIGRATION_ELSEWHERE` when
 * the toolkit's tables that it finds may be another application's. `MIGRATION_UNRECORDED` when one of the toolkit's finds its own
 * result, as after `quorate_migration` was emptied. UnsupportedEngineError. Other errors of statements are the driver's own.
 * @example
 * ```ts
 * await migrate(db, outboxSchema); // the tables of a package
 * await migrate(db, {
 *   name: 'shop',
 *   migrations: [{ id: 1, name: 'orders', sql: { postgres: 'create table orders (id text primary key)' } }],
 * });
 * ```
 */
export async function migrate(db: SqlDatabase<Dialect>, options: MigrateOptions): Promise<MigrateResult> {
  optionNames('migrate', options, {
    runtime: true,
    signal: true,
    timeoutMs: true,
    anyEngine: true,
    name: true,
    migrations: true,
    schema: true,
    onError: true,
    logger: true,
  });
  databaseOption('db', db, 'postgres', 'mysql', 'sqlite');
  const { runtime = systemRuntime, signal } = options;
  const timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? 30_000, { min: 1, max: 86_400_000 });
  const report = errorReporter(runtime, options);
  const set: Run = {
    ...prepareSet(db.dialect, options, db.quorateSchema),
    runtime,
    signal,
    timeoutMs,
    report,
  };
  signal?.throwIfAborted();
  const limits = { runtime, signal, statementTimeoutMs: timeoutMs, idleTimeoutMs: timeoutMs };
  const bounded = db.dialect === 'sqlite' ? db : theirs(boundedDatabase(db, limits));
  const notes = await readNotes(bounded, set).catch((error: unknown) => {
    if (isUndefinedTable(error)) return [];
    throw error;
  });
  if (set.isOurs) await checkPlace(bounded, set, notes, options);
  if (pendingMigrations(set.name, set.migrations, notes.map(appliedOf)).length === 0) return { applied: [] };
  const ran: number[] = [];
  const attempt = (): Promise<void> =>
    (db.dialect === 'mysql' ? migrateMysql : migrateInTransactions)(db, set, ran);
  try {
    await (set.isOurs && db.dialect !== 'sqlite' ? inShortAttempts(set, attempt) : attempt());
  } catch (error) {
    throw set.isOurs ? explainRepeat(set.name, error) : error;
  }
  return { applied: [...new Set(ran.map((id) => Math.abs(id)))] };
}

type Run = PreparedSet & MigrationLimits & { readonly report: ErrorReporter };

interface AppliedRow {
  readonly id: unknown;
  readonly title: string;
  readonly checksum: string;
  readonly done: unknown;
  readonly complete: unknown;
  readonly version: string;
  /** The schema of the notes, unless it is the first of the search path. */
  readonly elsewhere?: string | null;
}

/** Runs a statement with the placeholders of any dialect, which is written with `?`. */
function run<Row>(
  db: SqlConnection<Dialect>,
  text: string,
  values: readonly unknown[],
): Promise<SqlResult<Row>> {
  return db.query(withPlaceholders(db.dialect, text), values);
}

/** What the first look at a database needs beside the notes, in the same statement. */
const SURROUNDINGS = {
  postgres: `version() as version, (select relnamespace::regnamespace::text from pg_class
    where oid = note.tableoid and relnamespace <> to_regnamespace(quote_ident(current_schema()))) as elsewhere`,
  mysql: 'version() as version',
  sqlite: 'sqlite_version() as version',
};

async function readNotes(
  db: SqlConnection<Dialect>,
  { name, table }: PreparedSet,
): Promise<readonly AppliedRow[]> {
  const complete = 'case when applied_at is null then 0 else 1 end as complete';
  const columns = `id, title, checksum, done, ${complete}, ${SURROUNDINGS[db.dialect]}`;
  return (await run<AppliedRow>(db, `select ${columns} from ${table} as note where name = ?`, [name])).rows;
}

function appliedOf({ id, title, checksum, done, complete }: AppliedRow): AppliedMigration {
  return {
    id: toSafeInteger(id),
    title,
    checksum,
    done: toSafeInteger(done),
    complete: toSafeInteger(complete) === 1,
  };
}

async function readApplied(db: SqlConnection<Dialect>, set: PreparedSet): Promise<AppliedMigration[]> {
  return (await readNotes(db, set)).map(appliedOf);
}

/** Refuses a database on which the toolkit's tables would not do what they promise. */
async function checkPlace(
  db: SqlConnection<Dialect>,
  set: PreparedSet,
  [note]: readonly AppliedRow[],
  { anyEngine = false, schema }: MigrateOptions,
): Promise<void> {
  if (!booleanOption('anyEngine', anyEngine))
    checkEngine(`migrating ${set.name}`, note ? engineNamed(db.dialect, note.version) : await engineOf(db));
  if (db.dialect !== 'postgres') return;
  if (set.schema === undefined && note?.elsewhere !== null) await checkSearchPath(db, set);
  if (note !== undefined) checkSameWay(set, appliedOf(note), db.quorateSchema, schema);
}

/** Pauses while another process migrates. */
const BUSY = { minMs: 20, maxMs: 500 };
/** The server ends the transaction of a process that has vanished, but not that of one that is merely busy. */
const MIN_IDLE_MS = 10_000;

/** Each migration has a transaction of its own, which holds the lock on migrations. Adds their ids to `ran`. */
async function migrateInTransactions(db: SqlDatabase<Dialect>, set: Run, ran: number[]): Promise<void> {
  const pauses = backoff(set.runtime, BUSY);
  for (;;) {
    const next = await watched(db, set, ({ signal, follow, aside }) =>
      db.transaction(
        async (tx) => {
          await follow(tx);
          return migrateNext(db, tx, { ...set, signal, aside });
        },
        // Commits of another process that happened during the wait for the lock must be visible.
        keptForGood(
          {
            isolation: 'read committed',
            signal,
            idleTimeoutMs: Math.max(set.timeoutMs, MIN_IDLE_MS),
          },
          set.timeoutMs,
        ),
      ),
    );
    if (next === undefined) return;
    if (next === 'busy') {
      await sleep(set.runtime, pauses.nextMs(), { signal: set.signal });
      continue;
    }
    if (next.transaction || (await migrateInSteps(databaseOption('db', db, 'postgres'), set, next)))
      ran.push(next.id);
    pauses.reset();
  }
}

const POSTGRES_LOCK = `hashtextextended('quorate_migration', 0)`;

/** Runs the first migration that is pending, if any, and returns it; one that cannot run in a transaction is only returned. */
async function migrateNext(
  db: SqlDatabase<Dialect>,
  tx: SqlTransaction<Dialect>,
  set: Run & Pick<Watch, 'aside'>,
): Promise<PreparedMigration | 'busy' | undefined> {
  // A transaction of SQLite that writes is alone from its beginning.
  if (tx.dialect === 'sqlite') await tx.query(set.createTable);
  else if (!(await preparePostgres(tx, set))) return 'busy';
  const [next] = pendingMigrations(set.name, set.migrations, await readApplied(tx, set));
  if (next?.transaction !== true) return next;
  const isLive = set.isOurs && tx.dialect === 'postgres';
  if (isLive) await tx.query(POSTGRES_LIMITS);
  const { before, after } = keptRights(tx.dialect, set, next.id);
  const own = set.isOurs ? next.statements.map(allowLostIndex) : next.statements;
  const statements = [...before, ...own, ...after];
  // A second connection would lack the search path.
  if (!isLive || set.searchPath !== undefined) for (const statement of statements) await tx.query(statement);
  else if (!(await runOnLiveTables(db, tx, { ...next, statements }, set))) return 'busy';
  await run(tx, `insert into ${set.table} (name, id, title, checksum, done) values (?, ?, ?, ?, ?)`, [
    set.name,
    next.id,
    next.title,
    next.checksum,
    next.statements.length,
  ]);
  return next;
}

/** An operator may have dropped an unused index before the migration that drops it. */
function allowLostIndex(statement: string): string {
  return statement.replace(/^drop index (?!if exists )/m, 'drop index if exists ');
}

/**
 * Alone, `to_regclass` and its kin answer from the connection's cache, which may be as old as the transaction. The first read
 * of a catalog brings it up to date; an advisory lock does not.
 */
const NO_SCHEMA = 'not exists (select from pg_namespace where oid = to_regnamespace($1))';
const NO_TABLE = 'not exists (select from pg_class where oid = to_regclass($1))';

/**
 * Takes the lock, unless another process has it, and makes the schema and the table of what ran.
 *
 * The lock is asked for again and again instead of waited for. A statement that waits holds a snapshot, and `create index
 * concurrently` waits for all snapshots.
 */
async function preparePostgres(tx: SqlConnection<Dialect>, set: PreparedSet): Promise<boolean> {
  if (!(await holds(tx, `pg_try_advisory_xact_lock(${POSTGRES_LOCK})`))) return false;
  const { schema, searchPath } = set;
  if (schema !== undefined && (await holds(tx, NO_SCHEMA, [schema])))
    await tx.query(`create schema ${schema}`);
  if (searchPath !== undefined) await tx.query(`set local search_path to ${searchPath}`);
  if (await holds(tx, NO_TABLE, [set.table])) await tx.query(set.createTable);
  return true;
}

/** Evaluates a condition in PostgreSQL. The answer is a row or none, so the driver's parsers have no say. */
async function holds(
  connection: SqlConnection<Dialect>,
  condition: string,
  values: readonly unknown[] = [],
): Promise<boolean> {
  return (await connection.query(`select 1 as yes where ${condition}`, values)).rows.length > 0;
}

/** The table of the first release has no room for a migration that is unfinished. */
async function allowUnfinished(connection: SqlConnection, { table }: PreparedSet): Promise<void> {
  const required = `exists (select from pg_attribute where attrelid = to_regclass($1) and attname = 'applied_at' and attnotnull)`;
  if (await holds(connection, required, [table]))
    await connection.query(`alter table ${table} alter column applied_at drop not null`);
}

/** Runs a migration statement by statement, under a lock of the session. False if another process ran it meanwhile. */
function migrateInSteps(
  db: SqlDatabase<'postgres'>,
  set: Run,
  migration: PreparedMigration,
): Promise<boolean> {
  return watched(db, set, ({ signal, follow }) =>
    db.session(
      async (connection) => {
        await checkOwnSession(db, connection, { runtime: set.runtime, signal });
        await follow(connection);
        const pauses = backoff(set.runtime, BUSY);
        while (!(await holds(connection, `pg_try_advisory_lock(${POSTGRES_LOCK})`)))
          await sleep(set.runtime, pauses.nextMs(), { signal });
        await allowUnfinished(connection, set);
        if (set.searchPath !== undefined) await connection.query(`set search_path to ${set.searchPath}`);
        const applied = await readApplied(connection, set);
        const pending = pendingMigrations(set.name, set.migrations, applied).some(
          ({ id }) => id === migration.id,
        );
        if (pending) await runSteps(connection, set, migration, applied);
        if (set.searchPath !== undefined) await connection.query('reset search_path');
        await connection.query(`select pg_advisory_unlock(${POSTGRES_LOCK})`);
        return pending;
      },
      keptForGood({ signal }, set.timeoutMs),
    ),
  );
}

/** The lock and the progress belong to one connection; should it be lost or given up, the lock goes with it. */
function migrateMysql(db: SqlDatabase<Dialect>, set: Run, ran: number[]): Promise<void> {
  return watched(db, set, ({ signal, follow }) =>
    databaseOption('db', db, 'mysql').session(
      async (connection) => {
        await follow(connection);
        await getMysqlLock(connection);
        await connection.query(set.createTable);
        const lease = await takeClusterLease(connection, set.table, set.runtime, signal);
        const applied = await readApplied(connection, set);
        const pending = pendingMigrations(set.name, set.migrations, applied);
        if (set.isOurs) await connection.query(MYSQL_LIMITS.set);
        for (const migration of pending) {
          await runSteps(connection, set, migration, applied, lease);
          ran.push(migration.id);
        }
        if (set.isOurs) await connection.query(MYSQL_LIMITS.restore);
        await lease?.release();
        await connection.query(`select release_lock(${MYSQL_LOCK_NAME})`);
      },
      keptForGood({ signal }, set.timeoutMs),
    ),
  );
}

async function getMysqlLock(connection: SqlConnection): Promise<void> {
  for (;;) {
    const { rows } = await connection.query<{ taken: unknown }>(
      `select get_lock(${MYSQL_LOCK_NAME}, ?) as taken`,
      [GET_LOCK_SECONDS],
    );
    const taken = rows[0]?.taken ?? undefined;
    if (taken === undefined)
      throw new SqlError('MIGRATION_LOCK_FAILED', 'the server could not take the lock for migrations');
    if (Number(taken) === 1) return;
  }
}
