/** Notes the dedupe keys of messages. The relay decides which message replaces which; see `relay/dedupe.ts`. */
import { createHash } from 'node:crypto';
import type { Dialect, SqlTransaction } from '@quorate/sql';
import { inPowersOfTwo } from '@quorate/sql/internal';
import type { MessageRow } from '../messages/message.js';
import { runPlain } from '../database/plain-sql.js';

/** The values of `outbox_dedupe.state`. */
export const DedupeState = { waiting: 0, fetched: 1, replaced: 2 } as const;

/** Identifies a dedupe key within its topic. */
export function dedupeHash(topic: string, dedupeKey: string): string {
  return createHash('sha256').update(`${topic}\u0000${dedupeKey}`).digest('hex').slice(0, 32);
}

/** Writes a row for each message that has a dedupe key, in their order. */
export async function insertDedupeKeys(
  tx: SqlTransaction<Dialect>,
  rows: readonly MessageRow[],
): Promise<void> {
  const noted = rows.flatMap(({ topic, dedupeKey, id }) =>
    dedupeKey === undefined ? [] : [[dedupeHash(topic, dedupeKey), id]],
  );
  for (const some of inPowersOfTwo(noted)) {
    const places = some.map(() => `(?, ?, ${String(DedupeState.waiting)})`).join();
    await runPlain(tx, `insert into outbox_dedupe (hash, id, state) values ${places}`, some.flat());
  }
}
