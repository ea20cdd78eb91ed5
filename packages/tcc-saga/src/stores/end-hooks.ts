/**
 * The last write of an instance and its hook, in one transaction, which instances that end at the same time may share.
 * `bench/tcc.ts` measures what sharing gains.
 */
import { coalesce } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { ours, workTransaction } from '@quorate/sql/internal';
import type { EndHook, Store, Stored, StoreOptions, StoreRow } from './store.js';

interface End {
  readonly row: StoreRow;
  readonly hook: EndHook;
}

type Written = Promise<(Stored | undefined)[]>;

/** Makes `Store.storeWith` from a store's way to write rows in a transaction. */
export function storeWithHooks(
  db: SqlDatabase<Dialect>,
  options: StoreOptions,
  write: (tx: SqlTransaction<Dialect>, rows: readonly StoreRow[]) => Written,
): Store['storeWith'] {
  const { runtime, hooksPerCommit, timeoutMs, idleTimeoutMs } = options;
  const limits = {
    runtime,
    idleTimeoutMs,
    // A statement of a hook may take as long as a lease.
    statementTimeoutMs: Math.max(timeoutMs, idleTimeoutMs),
    ...(db.dialect === 'mysql' && { isolation: 'read committed' as const }),
  };
  const commit = (ends: readonly End[]): Written =>
    workTransaction(db, limits, async (tx) => {
      const rows = ends.map(({ row }) => row);
      const stored = await write(ours(tx, db), rows);
      const due = ends.filter((_, at) => stored[at] !== undefined && stored[at].locked !== true);
      for (const { hook } of due) await hook(tx as SqlTransaction);
      return stored;
    });
  if (hooksPerCommit === 1) return async (row, hook) => (await commit([{ row, hook }]))[0];
  // Repeating is safe after any error: if the commit went through, the rows have ended and their hooks are left out.
  const shared = coalesce(commit, { maxItems: hooksPerCommit, oneToBlame: () => true });
  return (row, hook) => shared({ row, hook });
}
