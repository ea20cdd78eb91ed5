/**
 * A step in the coordinator's database: the user's statements, then the saga's row, in one transaction. On PostgreSQL the step may
 * change that transaction in two ways that concern the row:
 *
 * - It sets a role or a search path. The row is written with the connection's own, and the commit has the step's again.
 * - It has a snapshot, as under repeatable read. If a renewal or a signal changes the row meanwhile, the server refuses the write. The
 *   transaction then runs once more with the row locked from its start, so that nobody can change it or claim the saga.
 */
import {
  type Dialect,
  type IsolationLevel,
  isDeadlock,
  isSerializationFailure,
  type SqlConnection,
  type SqlDatabase,
  type SqlTransaction,
  TransactionAbortedError,
} from '@quorate/sql';
import { isDefiniteCommitFailure, ours, workTransaction } from '@quorate/sql/internal';
import { limitsOf, type Write } from './end-hooks.js';
import { type CheckedRow, RolledBack, type Store, type Stored, type StoreOptions } from '../store.js';

interface Settings {
  readonly role: string;
  readonly path: string;
  readonly isolation: IsolationLevel;
}

/** The row has changed since the step's snapshot. It has no `cause`, or the transaction would be repeated as it was. */
class Overtaken extends Error {
  constructor(readonly isolation: IsolationLevel) {
    super("the saga's row has changed since the snapshot of its step");
  }
}

/** A day, which timers and the servers' settings can hold. */
const MAX_STATEMENT_MS = 86_400_000;
const READ_SETTINGS =
  "select current_setting('role') as role, current_setting('search_path') as path, current_setting('transaction_isolation') as isolation";
const SWAP_SETTINGS = `select old.*, set_config('role', $1, true) as a, set_config('search_path', $2, true) as b from (${READ_SETTINGS} offset 0) old`;
const LOCK_ROW = 'select 1 from saga_instance where id = $1 and fence = $2 for no key update';
const LOCK_ROW_IN_MYSQL = 'select 1 from saga_instance where id = ? and fence = ? for update';

/** Makes `Store.storeAfter` from a store's way to write rows in a transaction. */
export function storeAfterWork(
  db: SqlDatabase<Dialect>,
  options: StoreOptions,
  write: Write,
): Store['storeAfter'] {
  const limits = limitsOf(db, options);
  const fenced = new Error('another coordinator has the saga, or may have');
  let own: Settings | undefined;

  async function writeWhenFree(tx: SqlTransaction<Dialect>, row: CheckedRow): Promise<Stored> {
    let [stored] = await write(ours(tx, db), [row]);
    if (stored?.locked === true) {
      // A renewal or a signal holds the row. Waiting in the database lets it see the deadlock of two steps that signal each other's
      // sagas, and one of them runs again. At the statement's deadline, the saga is somebody else's anyway.
      await ours(tx, db)
        .query(db.dialect === 'mysql' ? LOCK_ROW_IN_MYSQL : LOCK_ROW, [row.id, row.fence])
        .catch((error: unknown) => {
          throw isDeadlock(error) || isSerializationFailure(error) ? error : fenced;
        });
      [stored] = await write(ours(tx, db), [row]);
    }
    if (stored === undefined || stored.locked === true) throw fenced;
    return stored;
  }

  async function writeRow(tx: SqlTransaction<Dialect>, row: CheckedRow, isLocked: boolean): Promise<Stored> {
    const theirs = own && (await swapSettings(tx, own));
    if (theirs === undefined) return writeWhenFree(tx, row);
    const stored = await writeWhenFree(tx, row).catch((error: unknown) => {
      throw isSerializationFailure(error) && !isLocked ? new Overtaken(theirs.isolation) : error;
    });
    // Deferred triggers run at the commit.
    if (theirs.role !== own?.role || theirs.path !== own.path) await swapSettings(tx, theirs);
    return stored;
  }

  return async ({ id, fence }, work, timeoutMs = 0) => {
    const statementTimeoutMs = Math.max(limits.statementTimeoutMs, Math.min(timeoutMs, MAX_STATEMENT_MS));
    if (db.dialect === 'postgres') own ??= (await db.query<Settings>(READ_SETTINGS)).rows[0];
    let stage = 'begin' as 'begin' | 'work' | 'commit';
    const transact = (locked?: { readonly isolation: IsolationLevel }): Promise<Stored> =>
      workTransaction(db, { ...limits, statementTimeoutMs, ...locked }, async (tx) => {
        stage = 'work';
        if (locked && (await ours(tx, db).query(LOCK_ROW, [id, fence])).rows.length === 0) throw fenced;
        const stored = await writeRow(tx, await work(tx as SqlTransaction), locked !== undefined);
        stage = 'commit';
        return stored;
      });
    try {
      return await transact().catch((error: unknown) => {
        if (error instanceof Overtaken) return transact({ isolation: error.isolation });
        throw error;
      });
    } catch (error) {
      if (error === fenced) return undefined;
      const isRefused = isDefiniteCommitFailure(error) || error instanceof TransactionAbortedError;
      if (stage === 'work' || (stage === 'commit' && isRefused))
        throw new RolledBack('the transaction was rolled back', { cause: error });
      throw error;
    }
  };
}

/** Sets the role and the search path until the end of the transaction, and returns those from before. */
async function swapSettings(
  tx: SqlConnection<Dialect>,
  { role, path }: Settings,
): Promise<Settings | undefined> {
  return (await tx.query<Settings>(SWAP_SETTINGS, [role, path])).rows[0];
}
