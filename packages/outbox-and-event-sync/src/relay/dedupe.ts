/**
 * Finds the messages that later ones with the same dedupe key replace.
 *
 * A message is dropped only if the handler of its replacement begins after that was decided. So the handler sees whatever the
 * transaction of the dropped message wrote. When in doubt, as when a row is missing, a message is delivered.
 */
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { inPowersOfTwo } from '@quorate/sql/internal';
import { listOf, runPlain, textOf } from '../plain-sql.js';
import { DEDUPE_HEADER } from '../message.js';
import { dedupeHash, DedupeState } from '../publish/dedupe-keys.js';
import type { Fetched } from './relay-store.js';

interface Row {
  readonly seq: number;
  readonly id: string;
  readonly state: number;
}

/** Returns the page with `isReplaced` set. It sends no statement unless a message has a dedupe key. */
export async function markReplaced<T extends object>(
  db: SqlDatabase<Dialect>,
  page: Fetched<T>[],
): Promise<Fetched<T>[]> {
  if (!page.some(hasDedupeKey)) return page;
  const lines = await readLines(db, page);
  const fetchedRows: number[] = [];
  const replacedRows: number[] = [];
  const marked = page.map((fetched) => {
    const line = lines.get(hashOf(fetched)) ?? [];
    const own = line.findLast(({ id }) => id === fetched.message.id);
    if (own === undefined) return fetched;
    const hasSuccessor = line.some(({ seq, state }) => seq > own.seq && state === DedupeState.waiting);
    if (own.state === DedupeState.replaced || hasSuccessor) {
      if (own.state !== DedupeState.replaced) replacedRows.push(own.seq);
      return { ...fetched, isReplaced: true as const };
    }
    if (own.state === DedupeState.waiting) fetchedRows.push(own.seq);
    // Earlier messages may be due later, when this one is gone.
    for (const { seq, state } of line)
      if (seq < own.seq && state !== DedupeState.replaced) replacedRows.push(seq);
    return fetched;
  });
  if (fetchedRows.length + replacedRows.length > 0)
    await db.transaction(async (tx) => {
      await change(tx, fetchedRows, DedupeState.fetched);
      await change(tx, replacedRows, DedupeState.replaced);
    });
  return marked;
}

/** Deletes the rows of messages that have left the outbox. */
export async function forgetDedupeKeys<T extends object>(
  db: SqlDatabase<Dialect>,
  gone: readonly Fetched<T>[],
): Promise<void> {
  if (!gone.some(hasDedupeKey)) return;
  const lines = await readLines(db, gone);
  const rows = gone.flatMap(
    (fetched) => lines.get(hashOf(fetched))?.find(({ id }) => id === fetched.message.id)?.seq ?? [],
  );
  if (rows.length > 0) await db.transaction((tx) => change(tx, rows, 'deleted'));
}

function hasDedupeKey<T extends object>({ message }: Fetched<T>): boolean {
  // A row that was written by SQL may have anything for its headers.
  return typeof (message.headers as Record<string, unknown> | null)?.[DEDUPE_HEADER] === 'string';
}

function hashOf<T extends object>(fetched: Fetched<T>): string {
  return hasDedupeKey(fetched) ? dedupeHash(fetched.topic, fetched.message.headers[DEDUPE_HEADER] ?? '') : '';
}

/** The rows of the messages' dedupe keys by hash, the earliest first. */
async function readLines<T extends object>(
  db: SqlDatabase<Dialect>,
  messages: readonly Fetched<T>[],
): Promise<Map<string, Row[]>> {
  const lines = new Map(messages.filter(hasDedupeKey).map((fetched) => [hashOf(fetched), [] as Row[]]));
  for (const some of inPowersOfTwo([...lines.keys()])) {
    const { rows } = await runPlain<
      Record<'hash' | 'id', string | Uint8Array> & Record<'seq' | 'state', unknown>
    >(
      db,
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
  rows: readonly number[],
  to: number | 'deleted',
): Promise<void> {
  if (rows.length === 0) return;
  const numbers = listOf(rows.toSorted((a, b) => a - b));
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
