/**
 * Finds the messages that later ones with the same dedupe key replace.
 *
 * A message is dropped only if the handler of its replacement begins after that was decided. So the handler sees whatever the
 * transaction of the dropped message wrote. When in doubt, as when a row is missing, a message is delivered.
 */
import { DEDUPE_HEADER } from '../../messages/message.js';
import { dedupeHash, DedupeState } from '../../publish/dedupe-keys.js';
import type { Fetched } from '../../store-contracts/relay-store.js';
import type { DedupeRow, DedupeStore } from '../../store-contracts/relay-stores.js';

/** Returns the page with `isReplaced` set. It sends no statement unless a message has a dedupe key. */
export async function markReplaced<T extends object>(
  store: DedupeStore,
  page: Fetched<T>[],
): Promise<Fetched<T>[]> {
  if (!page.some(hasDedupeKey)) return page;
  const lines = await store.lines(hashesOf(page));
  const fetchedRows: DedupeRow[] = [];
  const replacedRows: DedupeRow[] = [];
  const marked = page.map((fetched) => {
    const line = lines.get(hashOf(fetched)) ?? [];
    const own = line.findLast(({ id }) => id === fetched.message.id);
    if (own === undefined) return fetched;
    const hasSuccessor = line.some(({ seq, state }) => seq > own.seq && state === DedupeState.waiting);
    if (own.state === DedupeState.replaced || hasSuccessor) {
      if (own.state !== DedupeState.replaced) replacedRows.push(own);
      return { ...fetched, isReplaced: true as const };
    }
    if (own.state === DedupeState.waiting) fetchedRows.push(own);
    // Earlier messages may be due later, when this one is gone.
    for (const row of line)
      if (row.seq < own.seq && row.state !== DedupeState.replaced) replacedRows.push(row);
    return fetched;
  });
  if (fetchedRows.length + replacedRows.length > 0) await store.mark(fetchedRows, replacedRows);
  return marked;
}

/** Deletes the rows of messages that have left the outbox. */
export async function forgetDedupeKeys<T extends object>(
  store: DedupeStore,
  gone: readonly Fetched<T>[],
): Promise<void> {
  if (store.forget === undefined || !gone.some(hasDedupeKey)) return;
  const lines = await store.lines(hashesOf(gone));
  const rows = gone.flatMap(
    (fetched) => lines.get(hashOf(fetched))?.find(({ id }) => id === fetched.message.id) ?? [],
  );
  if (rows.length > 0) await store.forget(rows);
}

function hasDedupeKey<T extends object>({ message }: Fetched<T>): boolean {
  // A row that was written by SQL may have anything for its headers.
  return typeof (message.headers as Record<string, unknown> | null)?.[DEDUPE_HEADER] === 'string';
}

function hashOf<T extends object>(fetched: Fetched<T>): string {
  return hasDedupeKey(fetched) ? dedupeHash(fetched.topic, fetched.message.headers[DEDUPE_HEADER] ?? '') : '';
}

function hashesOf<T extends object>(messages: readonly Fetched<T>[]): string[] {
  return [...new Set(messages.filter(hasDedupeKey).map(hashOf))];
}
