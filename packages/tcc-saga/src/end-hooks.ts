/**
 * The last write of an instance and its hook, in one transaction, which instances that end at the same time may share.
 * `bench/tcc.ts` measures what sharing gains.
 */
import { coalesce } from '@quorate/runtime';
import { startLoop } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { type EndHook, type Store, type Stored, type StoreOptions, type StoreRow } from './store.js';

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
  const { hooksPerCommit, timeoutMs, idleTimeoutMs } = options;
  const limits = {
    // A statement of a hook may take as long as a lease.
    statementTimeoutMs: Math.max(timeoutMs, idleTimeoutMs),
    ...(db.dialect === 'mysql' && { isolation: 'read committed' as const }),
  };
  const commit = (ends: readonly End[]): Written =>
    db.transaction(async (tx) => {
      const rows = ends.map(({ row }) => row);
      const stored = await write(tx, rows);
      const due = ends.filter((_, at) => stored[at] !== undefined && stored[at].locked !== true);
      await keepingAlive(tx, options, async () => {
        for (const { hook } of due) await hook(tx as SqlTransaction);
      });
      return stored;
    }, limits);
  if (hooksPerCommit === 1) return async (row, hook) => (await commit([{ row, hook }]))[0];
  // Repeating is safe after any error: if the commit went through, the rows have ended and their hooks are left out.
  const shared = coalesce(commit, { maxItems: hooksPerCommit, oneToBlame: () => true });
  return (row, hook) => shared({ row, hook });
}

/** The server ends a transaction that is idle for a lease. Signs of life tell a slow hook from a process that vanished. */
async function keepingAlive(
  tx: SqlTransaction<Dialect>,
  { runtime, idleTimeoutMs }: StoreOptions,
  work: () => Promise<void>,
): Promise<void> {
  const heartbeats = startLoop({
    runtime,
    what: 'keeping the transaction of a hook alive',
    firstDelayMs: idleTimeoutMs / 3,
    turnTimeoutMs: idleTimeoutMs,
    // The hook's next statement, or the commit, fails for the same reason.
    report: () => undefined,
    turn: () => tx.query('select 1').then(() => idleTimeoutMs / 3),
  });
  try {
    await work();
  } finally {
    await heartbeats.stop(Infinity);
  }
}
