/**
 * Migrates the toolkit's tables while an earlier release writes to them.
 *
 * A statement that waits for a table's lock, as behind a dump, makes every later writer wait too. So it waits briefly, and is
 * tried again. A large index is built before the migration's statements run, without blocking writers.
 */
import {
  deadline,
  describeError,
  errorCode,
  type ErrorReporter,
  retry,
  type Runtime,
} from '@quorate/runtime';
import type { Dialect, SqlConnection, SqlDatabase } from '../contract.js';
import { isLockTimeout, sqlStateOf } from '../core/classify.js';
import type { PreparedMigration } from '../core/migrations.js';
import { SqlError } from '../errors.js';
import type { Watch } from './migration-watch.js';

/** One call of `migrate`. */
interface Call {
  readonly name: string;
  readonly runtime: Runtime;
  readonly signal: AbortSignal | undefined;
  readonly report: ErrorReporter;
}

/**
 * The limits of a migration in PostgreSQL. The wait is longer than the second after which an autovacuum gives way. A role's
 * `statement_timeout` is meant for requests, and an index may take longer.
 */
export const POSTGRES_LIMITS = `set local lock_timeout = '1500ms'; set local statement_timeout = 0`;

/** The same for a session of MySQL. */
export const MYSQL_LIMITS = {
  set: 'set @quorate_lock_wait_timeout = @@session.lock_wait_timeout, session lock_wait_timeout = 2',
  restore: 'set session lock_wait_timeout = @quorate_lock_wait_timeout',
};

const isFinal = (error: unknown): boolean => errorCode(error) === 'MIGRATION_INTERRUPTED';

/** Repeats `attempt` while it gets no lock. Writers catch up during the pauses. */
export function inShortAttempts<T>(
  { name, runtime, signal, report }: Call,
  attempt: () => Promise<T>,
  attempts = Infinity,
): Promise<T> {
  return retry(runtime, attempt, {
    attempts,
    minMs: 1_000,
    maxMs: 5_000,
    jitter: 'none',
    signal,
    retryable: (error) => isLockTimeout(error) && !isFinal(error),
    onRetry(error, count) {
      if (count === 1)
        report(error, `migrating ${name} waits for a long transaction, such as a dump, to end`);
    },
  }).catch((cause: unknown) => {
    // The server has ended the statement, or the last attempt's wait for a lock.
    if (isFinal(cause) || !['57014', '70100', '55P03'].includes(sqlStateOf(cause) ?? '')) throw cause;
    const advice =
      'run `quorate migrate` as the owner of the tables, with no time limit for statements and locks';
    throw new SqlError(
      'MIGRATION_INTERRUPTED',
      `migrating ${name} failed: ${describeError(cause)}; ${advice}`,
      { cause },
    );
  });
}

const CREATE_INDEX = /^(?:\s*--.*\n)*\s*create index (\w+) on (("\w+"\.)?\w+)([\s(][^]*)$/;
/** Smaller tables are indexed within a fraction of a second. */
const LARGE_BYTES = 8 * 2 ** 20;
/** A concurrent build waits for all older snapshots, so under a role's `lock_timeout` it may never succeed. */
const BUILD_ATTEMPTS = 5;
const CONNECT_MS = 10_000;
const IS_LARGE = `select 1 as yes where pg_relation_size(to_regclass($1)) > ${String(LARGE_BYTES)}`;
/** Not `to_regclass` of the index, whose cache can miss what another session has created during the transaction. */
const IS_VALID = `select 1 as yes from pg_index join pg_class on pg_class.oid = indexrelid
  where indrelid = to_regclass($1) and relname = $2::text::name and indisvalid`;
/** The index needs an earlier statement (22, 42, 54), its table is partitioned (0A), or the client has begun a transaction (25001). */
const IMPOSSIBLE = /^(?:22|42|54|0A|25001)/;
/** The error of a drop that meets the last moment of a killed process's build. It has no code of its own. */
const BUILD_HAS_JUST_ENDED = 'tuple concurrently updated';

/**
 * Runs a migration of PostgreSQL in `tx`, which holds the lock on migrations. Indexes on large tables are first built
 * concurrently under another name, over a second connection, and `tx` only renames them. So the migration still takes effect
 * as a whole. An index that cannot be built that way, such as one on a new column or without a second connection, is built by `tx`.
 * Resolves with false if it has run no statement, and has to be called again in a new transaction.
 */
export async function runOnLiveTables(
  db: SqlDatabase<Dialect>,
  tx: SqlConnection<Dialect>,
  { id, statements }: PreparedMigration,
  call: Call & Pick<Watch, 'aside'>,
): Promise<boolean> {
  const holds = async (text: string, ...names: string[]): Promise<boolean> =>
    (await tx.query(text, names)).rows.length > 0;
  const built = new Map<string, Readonly<Record<'table' | 'bare' | 'draft' | 'name', string>>>();
  for (const statement of statements) {
    const [, name, table = '', schema = '', rest = ''] = CREATE_INDEX.exec(statement) ?? [];
    if (name === undefined || !(await holds(IS_LARGE, table))) continue;
    const bare = `${name}_draft_${String(Math.abs(id))}`;
    const draft = `${schema}${bare}`;
    built.set(statement, { table, bare, draft, name });
    if (await holds(IS_VALID, table, bare)) continue;
    const build = async (signal: AbortSignal): Promise<void> => {
      if (!(await hasSecondConnection(db, { ...call, signal }))) return;
      await db.query(`drop index concurrently if exists ${draft}`, undefined, { signal, urgent: true });
      await db.query(`create index concurrently ${bare} on ${table}${rest}`, undefined, {
        signal,
        urgent: true,
      });
    };
    const mayGoOn = await call
      .aside(tx, (signal) => inShortAttempts({ ...call, signal }, () => build(signal), BUILD_ATTEMPTS))
      .catch((error: unknown) => {
        if (describeError(error).includes(BUILD_HAS_JUST_ENDED)) return false;
        // A build that was only cut short, as by a time limit, is not left to `tx`, which would block writers.
        if (!IMPOSSIBLE.test(sqlStateOf(error) ?? '')) throw error;
        return true;
      });
    if (!mayGoOn) return false;
  }
  for (const statement of statements) {
    const index = built.get(statement);
    if (index !== undefined && (await holds(IS_VALID, index.table, index.bare))) {
      await tx.query(`alter index ${index.draft} rename to ${index.name}`);
      continue;
    }
    await tx.query(statement);
    if (index !== undefined) await tx.query(`drop index if exists ${index.draft}`);
  }
  return true;
}

/** A single client has none, and a pool of one connection or a role with that limit makes us wait for ever. */
async function hasSecondConnection(db: SqlDatabase<Dialect>, { runtime, signal }: Call): Promise<boolean> {
  using limit = deadline(runtime, CONNECT_MS, { signal });
  return await retry(runtime, () => db.query('select 1', undefined, { signal: limit.signal, urgent: true }), {
    attempts: Infinity,
    maxMs: 1_000,
    signal: limit.signal,
    // Too many connections.
    retryable: (error) => sqlStateOf(error) === '53300',
  }).then(
    () => true,
    () => false,
  );
}
