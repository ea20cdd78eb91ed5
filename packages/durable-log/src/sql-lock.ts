import { hash } from 'node:crypto';
import { type ErrorReporter, type Runtime, sleep } from '@quorate/runtime';
import { type Loop, startLoop, type Turn } from '@quorate/runtime/internal';
import type { ServerDialect, SqlDatabase } from '@quorate/sql';
import { checkOwnSession, keptForGood, lockKeyOf } from '@quorate/sql/internal';
import { StorageLockedError } from './errors.js';

/** The lock of one log. */
export interface LogLockOptions {
  readonly database: SqlDatabase;
  readonly name: string;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
  readonly report: ErrorReporter;
}

/** MySQL locks a name of at most 64 characters in the whole server, so the name has to include the database. */
const MYSQL_NAME = `concat('quorate_log_', left(sha2(concat(?, database()), 256), 40))`;

const STATEMENTS: Readonly<Record<ServerDialect, Record<'lock' | 'unlock' | 'limit' | 'unlimit', string>>> = {
  postgres: {
    lock: 'select pg_try_advisory_lock($1, $2)::int as locked',
    unlock: 'select pg_advisory_unlock($1, $2)',
    // PostgreSQL has the setting from version 14 on.
    limit: `select set_config(name, '{seconds}s', false) from pg_settings where name = 'idle_session_timeout'`,
    unlimit: `select set_config(name, reset_val, false) from pg_settings where name = 'idle_session_timeout'`,
  },
  mysql: {
    lock: `select get_lock(${MYSQL_NAME}, 0) as locked`,
    unlock: `select release_lock(${MYSQL_NAME})`,
    limit: 'set @quorate_wait_timeout = @@session.wait_timeout, session wait_timeout = {seconds}',
    unlimit: 'set session wait_timeout = @quorate_wait_timeout',
  },
};

/**
 * Takes the session lock of a log, and keeps it until the returned loop is stopped. Rejects if another has it.
 *
 * The session is pinged, and the server ends it when the pings stop, so a machine that vanished does not keep its log. A lost
 * session is replaced. Meanwhile only the epoch keeps a second writer out, which is enough for safety.
 */
export async function lockLog({ database, name, runtime, timeoutMs, report }: LogLockOptions): Promise<Loop> {
  const key = hash('sha256', lockKeyOf(database, `quorate log ${name}`), 'buffer');
  const values =
    database.dialect === 'postgres' ? [key.readInt32BE(0), key.readInt32BE(4)] : [key.toString('hex')];
  const { lock, unlock, limit, unlimit } = STATEMENTS[database.dialect];
  const first: PromiseWithResolvers<void> = Promise.withResolvers();
  let wasHeld = false;

  const hold = ({ signal, stopping, progress }: Turn): Promise<number> =>
    database.session(
      async (connection) => {
        await checkOwnSession(database, connection);
        await connection.query(limit.replace('{seconds}', String(Math.ceil(timeoutMs / 1_000))));
        const { rows } = await connection.query<{ locked: unknown }>(lock, values);
        if (Number(rows[0]?.locked) !== 1) throw new StorageLockedError(`the log ${name}`);
        wasHeld = true;
        first.resolve();
        while (!stopping.aborted) {
          await connection.query('select 1');
          progress();
          await sleep(runtime, timeoutMs / 3, { signal: stopping, keepAlive: false }).catch(() => undefined);
        }
        await connection.query(unlock, values);
        await connection.query(unlimit);
        return 0;
      },
      keptForGood({ signal }, timeoutMs),
    );

  const loop = startLoop({
    runtime,
    what: `holding the lock of the log ${name}`,
    // Each statement has its own deadline, and the first ping follows several.
    turnTimeoutMs: 6 * timeoutMs,
    turn: hold,
    report(error, what) {
      if (wasHeld) report(error, what);
      else first.reject(error);
    },
  });
  try {
    await first.promise;
    return loop;
  } catch (error) {
    await loop.stop(0);
    throw error;
  }
}
