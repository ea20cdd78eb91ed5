import { StaleFenceError } from '@quorate/distributed-lock';
import { integerOption } from '@quorate/runtime';
import { type Dialect, type SqlTransaction, toSafeInteger } from '@quorate/sql';
import { callIn, ours, rowsWith, transactionOption } from '@quorate/sql/internal';
import { asTransactionLockError, keyBytes, sqlKeyOption } from './lock-sql.js';
import { sql } from '../sql.gen.js';

/**
 * Stops the writes of former holders: call it in the transaction that writes, before the first write. It throws
 * `StaleFenceError` if a transaction with a higher fence for the key was committed; let the error roll this one back.
 * Otherwise the guard of the key is raised to `fence` and stays locked until the transaction ends. So a later holder
 * writes after this transaction, and an earlier one never again.
 *
 * It works even if the lock was lost meanwhile, and costs one statement (two in MySQL). If you protect a single row, a
 * column of that row does the same in the statement that writes:
 * `update … set …, fence = $1 where id = $2 and fence <= $1`.
 *
 * The idea is M. Kleppmann's, "How to do distributed locking" (2016).
 */
export function fenceGuard(tx: SqlTransaction<Dialect>, key: string, fence: number): Promise<void> {
  return callIn(tx, (own) => raiseGuard(own, key, fence));
}

async function raiseGuard(tx: SqlTransaction<Dialect>, key: string, fence: number): Promise<void> {
  const { dialect } = transactionOption('tx', tx, 'postgres', 'mysql', 'sqlite');
  const bytes = keyBytes(sqlKeyOption(key));
  integerOption('fence', fence, { min: 0 });
  try {
    if (dialect === 'postgres') {
      const rows = rowsWith(
        await ours(tx).query<{ state: string }>(sql['guard.postgres'], [bytes, fence]),
        'state',
      );
      if (rows[0]?.state !== 'held') throw new StaleFenceError(key, fence);
      return;
    }
    if (dialect === 'sqlite') {
      const { rowCount } = await ours(tx).query(sql['guard.sqlite'], [bytes, fence]);
      if (rowCount === 0) throw new StaleFenceError(key, fence);
      return;
    }
    await ours(tx).query(sql['guard.mysql'], [bytes, fence, fence]);
    const rows = rowsWith(
      await ours(tx).query<{ fence: unknown }>(sql['guard-read.mysql'], [bytes]),
      'fence',
    );
    if (toSafeInteger(rows[0]?.fence) > fence) throw new StaleFenceError(key, fence);
  } catch (error) {
    throw asTransactionLockError(key, 0, error);
  }
}

/**
 * Removes the guard of a key, and resolves with whether it had one. Call it in the transaction that deletes the guarded
 * resource for good: from then on every fence of the key is accepted, so a former holder must find nothing left to write to.
 *
 * Guards are not pruned by age, because a former holder can be paused for any time.
 */
export function dropFenceGuard(tx: SqlTransaction<Dialect>, key: string): Promise<boolean> {
  return callIn(tx, (own) => dropGuard(own, key));
}

async function dropGuard(tx: SqlTransaction<Dialect>, key: string): Promise<boolean> {
  const { dialect } = transactionOption('tx', tx, 'postgres', 'mysql', 'sqlite');
  const bytes = keyBytes(sqlKeyOption(key));
  const text = `delete from quorate_lock_guard where ${dialect === 'postgres' ? 'key = $1' : '`key` = ?'}`;
  try {
    return (await ours(tx).query(text, [bytes])).rowCount > 0;
  } catch (error) {
    throw asTransactionLockError(key, 0, error);
  }
}
