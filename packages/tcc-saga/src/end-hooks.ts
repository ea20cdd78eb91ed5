/**
 * The last write of an instance and its hook, in one transaction, which instances that end at the same time may share.
 * `bench/tcc.ts` measures what sharing gains.
 */
import { coalesce } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import type { EndHook, Store, Stored, StoreRow } from './store.js';

interface End {
  readonly row: StoreRow;
  readonly hook: EndHook;
}

type Written = Promise<(Stored | undefined)[]>;

/** Makes `Store.storeWith` from a store's way to begin a transaction and to write rows in it. */
export function storeWithHooks(
  hooksPerCommit: number,
  transaction: (work: (tx: SqlTransaction) => Written) => Written,
  write: (tx: SqlTransaction, rows: readonly StoreRow[]) => Written,
): Store['storeWith'] {
  const commit = (ends: readonly End[]): Written =>
    transaction(async (tx) => {
      const stored = await write(
        tx,
        ends.map(({ row }) => row),
      );
      for (const [at, { hook }] of ends.entries()) if (stored[at] !== undefined) await hook(tx);
      return stored;
    });
  if (hooksPerCommit === 1) return async (row, hook) => (await commit([{ row, hook }]))[0];
  // Repeating is safe after any error: if the commit went through, the rows have ended and their hooks are left out.
  const shared = coalesce(commit, { maxItems: hooksPerCommit, oneToBlame: () => true });
  return (row, hook) => shared({ row, hook });
}
