/** The table of dedupe keys; see `dedupe.ts`. */
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { inPowersOfTwo, unprepared } from '@quorate/sql/internal';
import { listOf, runPlain, textOf } from '../../database/plain-sql.js';
import { DedupeState } from '../../publish/dedupe-keys.js';
import type { DedupeRow, DedupeStore } from '../../store-contracts/relay-stores.js';

/** The rows of a database. */
export function sqlDedupe(db: SqlDatabase<Dialect>): DedupeStore {
  return {
    lines: (hashes) => readLines(db, hashes),
    mark: (fetched, replaced) =>
      db.transaction(async (tx) => {
        await change(tx, fetched, DedupeState.fetched);
        await change(tx, replaced, DedupeState.replaced);
      }),
    forget: (rows) => db.transaction((tx) => change(tx, rows, 'deleted')),
  };
}

async function readLines(
  db: SqlDatabase<Dialect>,
  hashes: readonly string[],
): Promise<Map<string, DedupeRow[]>> {
  const lines = new Map(hashes.map((hash) => [hash, [] as DedupeRow[]]));
  for (const some of inPowersOfTwo(hashes)) {
    const { rows } = await runPlain<
      Record<'hash' | 'id', string | Uint8Array> & Record<'seq' | 'state', unknown>
    >(
      unprepared(db),
      `select seq, hash, id, state from outbox_dedupe where hash in (${some.map(() => '?').join()}) order by seq`,
      some,
    );
    for (const { seq, hash, id, state } of rows)
      lines.get(textOf(hash))?.push({ seq: Number(seq), id: textOf(id), state: Number(state) });
  }
  return lines;
}

async function change(
  tx: SqlTransaction<Dialect>,
  rows: readonly DedupeRow[],
  to: number | 'deleted',
): Promise<void> {
  if (rows.length === 0) return;
  const numbers = listOf(rows.map(({ seq }) => seq).sort((a, b) => a - b));
  // With a plain list, MariaDB scans a small table, and waits for each open transaction that has published.
  const joined = `json_table('[${numbers}]', '$[*]' columns (n bigint path '$')) as wanted
    straight_join outbox_dedupe force index (primary) on seq = wanted.n`;
  const [table, target, where] =
    tx.dialect === 'mysql'
      ? [joined, 'outbox_dedupe', '']
      : ['outbox_dedupe', '', `where seq in (${numbers})`];
  await runPlain(
    tx,
    to === 'deleted'
      ? `delete ${target} from ${table} ${where}`
      : `update ${table} set state = ${String(to)} ${where}`,
  );
}
