// eslint-disable-next-line no-restricted-imports -- a user's program
import { setTimeout as sleep } from 'node:timers/promises';
import type { SqlDatabase } from '@quorate/sql';
import { reconcile, sqlTable, startSync } from '@quorate/table-sync';

export async function followItems(
  mysql: SqlDatabase,
  copy: SqlDatabase,
  signal: AbortSignal,
  reconcileEveryMs = 600_000,
) {
  const from = sqlTable({ db: mysql, table: 'item', watermark: 'updated_at' });
  const to = sqlTable({ db: copy, table: 'item' });
  const sync = startSync({ name: 'item', from, to, onError: console.error });
  for (;;) {
    try {
      await sleep(reconcileEveryMs, undefined, { signal });
      await reconcile({ from, to, signal });
    } catch (error) {
      if (signal.aborted) return sync.close();
      console.error(error);
    }
  }
}
