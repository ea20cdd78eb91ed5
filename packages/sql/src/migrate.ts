import { backoff, type Runtime, sleep, systemRuntime } from '@quorate/runtime';
import { type ClusterLease, takeClusterLease } from './cluster-lease.js';
import type { Dialect, SqlConnection, SqlDatabase, SqlResult, SqlTransaction } from './contract.js';
import { databaseOption } from './connection-options.js';
import { isUndefinedTable } from './core/classify.js';
import { quoteIdentifier } from './core/identifier.js';
import { toSafeInteger } from './core/integer.js';
import {
  type AppliedMigration,
  checkSetName,
  type Migration,
  MigrationError,
  pendingMigrations,
  type PreparedMigration,
  prepareMigrations,
} from './core/migrations.js';
import { SqlError } from './errors.js';
import { checkOwnSession } from './own-session.js';
import { sql } from './sql.gen.js';

/** A schema that grows by migrations. Packages export theirs, such as `tccSagaSchema`. */
export interface MigrationSet {
  /** Tells the schemas of one database apart, such as `quorate_outbox`. */
  readonly name: string;
  /** In order. */
  readonly migrations: readonly Migration[];
  /**
   * The PostgreSQL schema to work in. Made when it is not there; statements find it first, then `public`. In
   * MySQL a schema is a database: connect to the one you mean.
   * @defaultValue the first of the connection's search path
   */
  readonly schema?: string;
}

/** The migrations to run, and how. */
export interface MigrateOptions extends MigrationSet {
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
  /** Ends the wait for another process that migrates, and gives up a migration under way. */
  readonly signal?: AbortSignal;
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
 * the next call goes on where a failed one stopped; only the statement during which a process died may run twice.
 *
 * @throws MigrationError `MIGRATION_CHANGED` when one that ran was changed since; `MIGRATION_OUT_OF_ORDER` when
 * one was inserted before one that ran; `MIGRATION_UNSUPPORTED` when one has no SQL for this dialect. Errors of
 * statements are the driver's own.
 */
export async function migrate(db: SqlDatabase<Dialect>, options: MigrateOptions): Promise<MigrateResult> {
  databaseOption('db', db, 'postgres', 'mysql', 'sqlite');
  const set = prepareSet(db.dialect, options);
  options.signal?.throwIfAborted();
  const applied = await readAppliedIfAny(db, set);
  if (pendingMigrations(set.name, set.migrations, applied).length === 0) return { applied: [] };
  const ran = db.dialect === 'mysql' ? await migrateMysql(db, set) : await migrateInTransactions(db, set);
  return { applied: [...new Set(ran.map((id) => Math.abs(id)))] };
}

interface PreparedSet {
  readonly name: string;
  readonly migrations: readonly PreparedMigration[];
  readonly schema: string | undefined;
  /** The table of what ran, as it is written in a statement. */
  readonly table: string;
  readonly signal: AbortSignal | undefined;
  readonly runtime: Runtime;
}

function prepareSet(
  dialect: Dialect,
  { name, migrations, schema, signal, runtime = systemRuntime }: MigrateOptions,
): PreparedSet {
  checkSetName(name);
  if (schema !== undefined && dialect !== 'postgres') {
    throw new MigrationError(
      'MIGRATION_UNSUPPORTED',
      `schema ${JSON.stringify(schema)}: only PostgreSQL has schemas in a database; connect to the one you mean`,
    );
  }
  const table =
    schema === undefined ? 'quorate_migration' : quoteIdentifier(dialect, schema, 'quorate_migration');
  return { name, migrations: prepareMigrations(dialect, name, migrations), schema, table, signal, runtime };
}

interface AppliedRow {
  readonly id: unknown;
  readonly title: string;
  readonly checksum: string;
  readonly done: unknown;
  readonly complete: unknown;
}

/** Runs a statement with the placeholders of any dialect, which is written with `?`. */
function run<Row>(
  db: SqlConnection<Dialect>,
  text: string,
  values: readonly unknown[],
): Promise<SqlResult<Row>> {
  let place = 0;
  return db.query(
    db.dialect === 'postgres' ? text.replaceAll('?', () => `$${String(++place)}`) : text,
    values,
  );
}

async function readApplied(
  db: SqlConnection<Dialect>,
  { name, table }: PreparedSet,
): Promise<AppliedMigration[]> {
  const { rows } = await run<AppliedRow>(
    db,
    `select id, title, checksum, done, case when applied_at is null then 0 else 1 end as complete from ${table} where name = ?`,
    [name],
  );
  return rows.map(({ id, title, checksum, done, complete }) => ({
    id: toSafeInteger(id),
    title,
    checksum,
    done: toSafeInteger(done),
    complete: toSafeInteger(complete) === 1,
  }));
}

async function readAppliedIfAny(db: SqlConnection<Dialect>, set: PreparedSet): Promise<AppliedMigration[]> {
  try {
    return await readApplied(db, set);
  } catch (error) {
    if (isUndefinedTable(error)) return [];
    throw error;
  }
}

/** Pauses while another process migrates. */
const BUSY = { minMs: 20, maxMs: 500 };

/** Each migration has a transaction of its own, which holds the lock on migrations. */
async function migrateInTransactions(db: SqlDatabase<Dialect>, set: PreparedSet): Promise<number[]> {
  const ran: number[] = [];
  const pauses = backoff(set.runtime, BUSY);
  for (;;) {
    const next = await db.transaction((tx) => migrateNext(tx, set), {
      // Commits of another process that happened during the wait for the lock must be visible.
      isolation: 'read committed',
      ...(set.signal === undefined ? {} : { signal: set.signal }),
    });
    if (next === undefined) return ran;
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
  tx: SqlTransaction<Dialect>,
  set: PreparedSet,
): Promise<PreparedMigration | 'busy' | undefined> {
  // A transaction of SQLite that writes is alone from its beginning.
  if (tx.dialect === 'sqlite') await tx.query(sql['migration-table.sqlite']);
  else if (!(await preparePostgres(tx, set))) return 'busy';
  const [next] = pendingMigrations(set.name, set.migrations, await readApplied(tx, set));
  if (next?.transaction !== true) return next;
  for (const statement of next.statements) await tx.query(statement);
  await run(tx, `insert into ${set.table} (name, id, title, checksum, done) values (?, ?, ?, ?, ?)`, [
    set.name,
    next.id,
    next.title,
    next.checksum,
    next.statements.length,
  ]);
  return next;
}

/**
 * Takes the lock, unless another process has it, and makes the schema and the table of what ran.
 *
 * The lock is asked for again and again instead of waited for. A statement that waits holds a snapshot, and `create index
 * concurrently` waits for all snapshots.
 */
async function preparePostgres(tx: SqlConnection<Dialect>, set: PreparedSet): Promise<boolean> {
  if (!(await holds(tx, `pg_try_advisory_xact_lock(${POSTGRES_LOCK})`))) return false;
  if (set.schema !== undefined) {
    const schema = quoteIdentifier('postgres', set.schema);
    if (await holds(tx, 'to_regnamespace($1) is null', [schema])) await tx.query(`create schema ${schema}`);
    await tx.query(`set local search_path to ${schema}, public`);
  }
  if (await holds(tx, 'to_regclass($1) is null', [set.table])) await tx.query(postgresTable(set));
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
  set: PreparedSet,
  migration: PreparedMigration,
): Promise<boolean> {
  return db.session(
    async (connection) => {
      await checkOwnSession(db, connection, { runtime: set.runtime, signal: set.signal });
      const pauses = backoff(set.runtime, BUSY);
      while (!(await holds(connection, `pg_try_advisory_lock(${POSTGRES_LOCK})`)))
        await sleep(set.runtime, pauses.nextMs(), { signal: set.signal });
      await allowUnfinished(connection, set);
      if (set.schema !== undefined)
        await connection.query(`set search_path to ${quoteIdentifier('postgres', set.schema)}, public`);
      const applied = await readApplied(connection, set);
      const pending = pendingMigrations(set.name, set.migrations, applied).some(
        ({ id }) => id === migration.id,
      );
      if (pending) await runSteps(connection, set, migration, applied);
      if (set.schema !== undefined) await connection.query('reset search_path');
      await connection.query(`select pg_advisory_unlock(${POSTGRES_LOCK})`);
      return pending;
    },
    set.signal === undefined ? {} : { signal: set.signal },
  );
}

function postgresTable({ table }: PreparedSet): string {
  return sql['migration-table.postgres'].replace('{table}', table);
}

/** The lock and the progress belong to one connection; should it be lost or given up, the lock goes with it. */
function migrateMysql(db: SqlDatabase<Dialect>, set: PreparedSet): Promise<number[]> {
  return databaseOption('db', db, 'mysql').session(
    async (connection) => {
      await getMysqlLock(connection);
      await connection.query(sql['migration-table.mysql']);
      const lease = await takeClusterLease(connection, set.runtime, set.signal);
      const applied = await readApplied(connection, set);
      const pending = pendingMigrations(set.name, set.migrations, applied);
      for (const migration of pending) await runSteps(connection, set, migration, applied, lease);
      await lease?.release();
      await connection.query(`select release_lock(${MYSQL_LOCK_NAME})`);
      return pending.map(({ id }) => id);
    },
    set.signal === undefined ? {} : { signal: set.signal },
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

/** Runs a migration one statement at a time and notes the progress, so that the next call goes on from there. */
async function runSteps(
  connection: SqlConnection,
  { name, table }: PreparedSet,
  { id, title, checksum, statements }: PreparedMigration,
  applied: readonly AppliedMigration[],
  lease?: ClusterLease,
): Promise<void> {
  const postgres = connection.dialect === 'postgres';
  const before = applied.find((one) => one.id === id);
  if (before === undefined) {
    await run(
      connection,
      `insert into ${table} (name, id, title, checksum, done, applied_at) values (?, ?, ?, ?, 0, null)`,
      [name, id, title, checksum],
    );
  }
  for (const [index, statement] of statements.entries()) {
    if (index < (before?.done ?? 0)) continue;
    await lease?.extend();
    // In MySQL, changes of rows are committed together with the note; DDL commits by itself before.
    if (!postgres) await connection.query('start transaction');
    await connection.query(statement);
    await run(connection, `update ${table} set done = ? where name = ? and id = ?`, [index + 1, name, id]);
    if (!postgres) await connection.query('commit');
  }
  await run(connection, `update ${table} set applied_at = current_timestamp where name = ? and id = ?`, [
    name,
    id,
  ]);
}

/**
 * The statements that {@link migrate} would run on an empty database, for those who run their own. Run them all,
 * or from the first that did not run; `migrate` then finds nothing to do. Stop at the first error
 * (`psql -v ON_ERROR_STOP=1`): in PostgreSQL a migration that ran already fails before it changes anything.
 */
export function printMigrations(dialect: Dialect, options: MigrationSet): string {
  const set = prepareSet(dialect, options);
  const note = ({ id, title, checksum, statements }: PreparedMigration): string =>
    `insert into ${set.table} (name, id, title, checksum, done, applied_at)\n` +
    `  values ('${set.name}', ${String(id)}, '${title}', '${checksum}', ${String(statements.length)}, current_timestamp);\n`;
  const blocks = set.migrations.map((migration) => {
    const body = migration.statements.map((statement) => `${statement};\n`).join('');
    const head = `-- ${set.name} ${String(migration.id)}: ${migration.title}\n`;
    // DDL ends a transaction in MySQL, and some of PostgreSQL's refuses to run in one.
    if (dialect === 'mysql' || !migration.transaction) return `${head}${body}${note(migration)}`;
    const searchPath =
      set.schema === undefined
        ? ''
        : `set local search_path to ${quoteIdentifier(dialect, set.schema)}, public;\n`;
    return `${head}begin;\n${searchPath}${note(migration)}${body}commit;\n`;
  });
  return [...prologue(dialect, set), ...blocks].join('\n');
}

function prologue(dialect: Dialect, set: PreparedSet): string[] {
  if (dialect !== 'postgres') return [`${sql[`migration-table.${dialect}`]};\n`];
  const table = postgresTable(set).replace('create table', 'create table if not exists');
  return [
    ...(set.schema === undefined
      ? []
      : [`create schema if not exists ${quoteIdentifier(dialect, set.schema)};\n`]),
    `${table};\n`,
  ];
}
