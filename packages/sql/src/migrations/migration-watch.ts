/**
 * Tells a long migration from a silent server. No deadline fits a statement that builds an index for hours, so a second
 * connection asks the server whether the migration's session is still at work.
 *
 * It asks after the statement's first second. While it gets no connection, only `signal` limits the
 * statement. On a cluster of primaries, it notices only a server that is silent as a whole.
 */
import { DeadlineError, linkSignals, type Runtime, sleep } from '@quorate/runtime';
import { type Loop, settleWithin, startLoop, type Turn, withDeadline } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlDatabase, SqlResult } from '../contract.js';
import { toSafeInteger } from '../core/integer.js';
import { keptForGood } from '../pool/pool-share.js';

/** The limits of one call of `migrate`. */
export interface MigrationLimits {
  readonly runtime: Runtime;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/** Watches one session. */
export interface Watch {
  /** Aborts when the server is silent. Pass it to the session or transaction. */
  readonly signal: AbortSignal;
  /** Names the session. Until then, `timeoutMs` is a plain deadline. */
  readonly follow: (connection: SqlConnection<Dialect>) => Promise<void>;
  /**
   * Leaves the second connection to `work`, which nothing watches. Meanwhile the followed session of PostgreSQL is idle, so it is
   * asked itself. Gives `work` up and resolves with false if another session waits for the end of its transaction.
   */
  readonly aside: (
    followed: SqlConnection<Dialect>,
    work: (signal: AbortSignal) => Promise<void>,
  ) => Promise<boolean>;
}

/** Most migrations end before this, and need no second connection. */
const FIRST_LOOK_MS = 1_000;
const PING_MS = 2_000;

/** Has a row unless the session is gone or idle. A replica or another node of a cluster cannot know. */
const AT_WORK = {
  postgres: `select 1 as yes where pg_is_in_recovery() or exists (select from pg_stat_activity where pid = {id}
    and coalesce(state not like 'idle%' or state_change > now() - interval '{seconds} seconds', true))`,
  mysql: `select 1 as yes from dual where cast(@@global.read_only as char) not in ('0', 'OFF') or @@global.innodb_read_only
    or exists (select 1 from information_schema.processlist where id = {id} and (command <> 'Sleep' or time < {seconds}))`,
};

/**
 * A concurrent build, also that of a killed process, waits for the end of each transaction that it has seen with a snapshot. If
 * that transaction waits for a build in turn, the server sees no deadlock.
 */
const IS_WAITED_FOR = `select 1 as yes from pg_locks
  where locktype = 'virtualxid' and not granted and pg_backend_pid() = any(pg_blocking_pids(pid))`;
const MAY_SEE_LOCKS = `select 1 as yes where has_table_privilege('pg_catalog.pg_locks', 'select')
  and has_function_privilege('pg_catalog.pg_lock_status()', 'execute')
  and has_function_privilege('pg_catalog.pg_blocking_pids(int)', 'execute')`;

/** Runs `work` under a watch. SQLite has no server that could be silent. */
export async function watched<T>(
  db: SqlDatabase<Dialect>,
  { runtime, timeoutMs, signal }: MigrationLimits,
  work: (watch: Watch) => Promise<T>,
): Promise<T> {
  using link = linkSignals(signal);
  const { dialect } = db;
  if (dialect === 'sqlite')
    return await work({
      signal: link.signal,
      follow: () => Promise.resolve(),
      aside: (_, run) => run(link.signal).then(() => true),
    });
  const giveUp = (): void => {
    link.abort(new DeadlineError(timeoutMs, 'waiting for the server during a migration'));
  };
  const untilFollowed = runtime.setTimer(timeoutMs, giveUp);
  let loop: Loop | undefined;
  let atWork = '';

  const ask = (connection: SqlConnection<Dialect>, question: string): Promise<SqlResult<unknown>> =>
    withDeadline(runtime, { timeoutMs, what: 'asking about a migration' }, () =>
      connection.query(question),
    ).catch((error: unknown) => {
      if (error instanceof DeadlineError) giveUp();
      throw error;
    });

  // The connection is kept, so that a busy pool is not taken for silence.
  const look = (turn: Turn): Promise<number> =>
    db.session(
      async (connection) => {
        for (;;) {
          turn.progress();
          if ((await ask(connection, atWork)).rows.length === 0) giveUp();
          await sleep(runtime, timeoutMs / 3, { signal: turn.signal });
        }
      },
      keptForGood({ signal: turn.signal }),
    );

  const startLooking = (): Loop =>
    startLoop({
      runtime,
      what: 'watching a migration',
      firstDelayMs: Math.min(FIRST_LOOK_MS, timeoutMs / 3),
      turnTimeoutMs: 2 * timeoutMs,
      // Without a second connection nothing is known, and the migration goes on.
      report: () => undefined,
      turn: look,
    });
  const follow = async (connection: SqlConnection<Dialect>): Promise<void> => {
    atWork = await questionAbout(dialect, connection, timeoutMs);
    untilFollowed.cancel();
    // A transaction that is run again has another session.
    await loop?.stop(0);
    loop = startLooking();
  };
  const aside: Watch['aside'] = async (followed, run) => {
    const ping =
      (await ask(followed, MAY_SEE_LOCKS)).rows.length > 0 ? IS_WAITED_FOR : 'select 1 where false';
    await loop?.stop(0);
    using own = linkSignals(link.signal);
    const running = run(own.signal);
    const ended = Promise.allSettled([running]);
    try {
      // A statement without values also ends the snapshot of the one before, for which a concurrent build would wait.
      do if ((await ask(followed, ping)).rows.length > 0) return false;
      while (!(await settleWithin(runtime, PING_MS, ended)));
    } finally {
      // The work must not outlive the transaction, which has the lock on migrations.
      own.abort(new Error('the transaction of the migration ends'));
      loop = startLooking();
    }
    await running;
    return true;
  };
  try {
    return await work({ signal: link.signal, follow, aside });
  } finally {
    untilFollowed.cancel();
    await loop?.stop(0);
  }
}

async function questionAbout(
  dialect: keyof typeof AT_WORK,
  connection: SqlConnection<Dialect>,
  timeoutMs: number,
): Promise<string> {
  if (dialect === 'mysql') {
    const { rows } = await connection.query<{ Value: unknown }>(
      `show variables where variable_name in ('wsrep_on', 'group_replication_single_primary_mode')
        and value = if(variable_name = 'wsrep_on', 'ON', 'OFF')`,
    );
    if (rows.length > 0) return 'select 1';
  }
  const call = dialect === 'postgres' ? 'pg_backend_pid()' : 'connection_id()';
  const { rows } = await connection.query<{ id: unknown }>(`select ${call} as id`);
  return AT_WORK[dialect]
    .replace('{id}', String(toSafeInteger(rows[0]?.id)))
    .replace('{seconds}', String(Math.ceil(timeoutMs / 1_000)));
}
