import { DeadlockError, LockBackendError, LockTimeoutError } from '@quorate/distributed-lock';
import { errorCode, InvalidOptionError, QuorateError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import { type Dialect, isDeadlock, isLockTimeout, isUndefinedTable, type MigrationSet } from '@quorate/sql';
import { sql } from '../sql.gen.js';

/** The tables of all locks over SQL: run `migrate(db, lockSchema)` once. They hold lease rows, fences and guards. */
export const lockSchema: MigrationSet = Object.freeze({
  name: 'quorate_lock',
  migrations: [
    {
      id: 1,
      name: 'leases, fences, guards',
      sql: { postgres: sql['lock-1.postgres'], mysql: sql['lock-1.mysql'], sqlite: sql['lock-1.sqlite'] },
    },
    {
      id: 2,
      name: 'fenced tables',
      // MySQL has no setting that ends with a transaction, and no trigger for a whole statement.
      sql: { postgres: sql['lock-2.postgres'], mysql: 'do 0', sqlite: [] },
    },
    {
      id: 3,
      name: 'claims in batches',
      sql: { postgres: sql['lock-3.postgres'], mysql: 'do 0', sqlite: [] },
    },
    { id: 4, name: 'single claims', sql: { postgres: sql['lock-4.postgres'], mysql: 'do 0', sqlite: [] } },
  ],
});

/** The name of the function that returns the largest of its arguments. */
export function greatestIn(dialect: Dialect): string {
  return dialect === 'sqlite' ? 'max' : 'greatest';
}

/** A key as the tables store it: its bytes, so that no collation confuses it with another. */
export function keyBytes(key: string): Buffer {
  return Buffer.from(key, 'utf8');
}

/** Checks a key that did not come through `createLocks`. */
export function sqlKeyOption(key: unknown): string {
  if (typeof key !== 'string' || key === '' || Buffer.byteLength(key) > 255 || !key.isWellFormed())
    throw new InvalidOptionError('key', key, 'a string of 1 to 255 bytes of UTF-8 without lone surrogates');
  return key;
}

/**
 * Translates a driver's error into a lock error; any other error is returned unchanged. So is a lock timeout of the
 * server: for a backend it is a failed call, to be made again.
 */
export function asSqlLockError(key: string, error: unknown): unknown {
  if (isDeadlock(error))
    return new DeadlockError(key, 'the server ended this transaction, which waited in a circle', {
      cause: error,
    });
  if (isUndefinedTable(error)) {
    return new LockBackendError(
      key,
      `the tables of ${describeValue('quorate_lock')} are missing: run migrate(db, lockSchema), or check the option schema`,
      { cause: error },
    );
  }
  if (errorCode(error) === 'TRANSACTION_NESTED')
    return new QuorateError(
      'TRANSACTION_NESTED',
      'this database has one connection, which the transaction around this call holds: take the lock before the transaction, and release it afterwards',
    );
  return error;
}

/** Does the same for waits in a transaction of the caller: there a lock timeout ends the wait. */
export function asTransactionLockError(key: string, waitMs: number, error: unknown): unknown {
  return isLockTimeout(error)
    ? new LockTimeoutError(key, waitMs, { cause: error })
    : asSqlLockError(key, error);
}
