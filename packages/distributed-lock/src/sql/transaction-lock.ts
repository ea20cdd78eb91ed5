import { LockBackendError, LockTimeoutError } from '@quorate/distributed-lock';
import { InvalidOptionError, numberOption, optionNames } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import { checkEngine, engineNamed, lockKeyOf, rowsWith, transactionOption } from '@quorate/sql/internal';
import { advisoryId } from '../core/advisory-id.js';
import { asTransactionLockError, sqlKeyOption } from './lock-sql.js';

/** Options of {@link transactionLock}. */
export interface TransactionLockOptions {
  /**
   * The longest wait, in milliseconds; zero asks once.
   * @defaultValue the transaction's `lock_timeout`, or forever
   */
  readonly waitMs?: number;
  /**
   * Shares the lock with others that share it, and excludes those that do not.
   * @defaultValue false
   */
  readonly shared?: boolean;
}

/** The longest that PostgreSQL can wait. */
const MAX_WAIT_MS = 2 ** 31 - 1;

/**
 * Takes the lock of a key until the transaction ends, by commit, rollback or the end of its connection. Use this lock
 * if everything that it protects is written in one PostgreSQL transaction. It needs no release, no lease and no fence,
 * and works through any pooler. It excludes `sessionLockBackend` on the same key; waiting transactions are served in
 * order.
 *
 * @throws LockTimeoutError when `waitMs` is over: the lock is not held, and the transaction can go on. DeadlockError where
 * the server ended this transaction, which holds nothing any more; in a `db.transaction` it is run again.
 * LockBackendError on a standby, whose locks exclude nobody on the primary.
 */
export async function transactionLock(
  tx: SqlTransaction,
  key: string,
  options: TransactionLockOptions = {},
): Promise<void> {
  optionNames('transactionLock', options, { waitMs: true, shared: true });
  transactionOption('tx', tx, 'postgres');
  const id = advisoryId(lockKeyOf(tx, sqlKeyOption(key)));
  const { waitMs, shared = false } = options;
  if (typeof (shared as unknown) !== 'boolean')
    throw new InvalidOptionError('shared', shared, 'true or false');
  const suffix = shared ? '_shared' : '';
  try {
    if (waitMs === undefined || waitMs === Number.POSITIVE_INFINITY) {
      await onPrimary(tx, key, `pg_advisory_xact_lock${suffix}($1)`, id);
    } else if (numberOption('waitMs', waitMs, { max: MAX_WAIT_MS }) === 0) {
      const taken = await onPrimary(tx, key, `pg_try_advisory_xact_lock${suffix}($1)::int`, id);
      if (Number(taken) !== 1) throw new LockTimeoutError(key, 0);
    } else {
      // The savepoint undoes the setting and the error. Only a savepoint that is rolled back releases the lock.
      await tx.savepoint(async (inner) => {
        const rows = rowsWith(
          await inner.query<{ before: string }>(
            `select current_setting('lock_timeout') as before, set_config('lock_timeout', $1, true)`,
            [String(Math.max(1, Math.ceil(waitMs)))],
          ),
          'before',
        );
        await onPrimary(inner, key, `pg_advisory_xact_lock${suffix}($1)`, id);
        await inner.query(`select set_config('lock_timeout', $1, true)`, [rows[0]?.before]);
      });
    }
  } catch (error) {
    throw asTransactionLockError(key, waitMs ?? 0, error);
  }
}

/** Calls a function that takes a lock, and resolves with its result. A standby grants advisory locks too, so it is refused. */
async function onPrimary(tx: SqlTransaction, key: string, call: string, id: string): Promise<unknown> {
  const rows = rowsWith(
    await tx.query<{ result: unknown; standby: unknown; version: string }>(
      `select ${call}::text as result, pg_is_in_recovery()::int as standby, version() as version`,
      [id],
    ),
    'result',
    'standby',
  );
  checkEngine('transactionLock', engineNamed('postgres', String(rows[0]?.version)));
  if (Number(rows[0]?.standby) !== 1) return rows[0]?.result;
  throw new LockBackendError(
    key,
    'this server is a standby, whose locks exclude nobody on the primary: connect to the primary',
  );
}
