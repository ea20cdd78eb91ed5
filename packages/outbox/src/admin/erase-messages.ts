/** Erases the content of the messages of one key that were published or given up. */
import { errorCode, identifierOption, optionNames } from '@quorate/runtime';
import { wakeSleepers } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { databaseOption, ours, withSchema } from '@quorate/sql/internal';
import type { EventDatabase } from '../database/event-database.js';
import { DIALECTS, NEVER, runQuoted, textOf, timeIn } from '../database/plain-sql.js';
import { deleteDedupeKey } from '../publish/dedupe-keys.js';
import { ERASED, type FoundMessage } from '../store-contracts/admin-types.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import { findMessages } from './find-messages.js';

/** The result of {@link eraseMessages}. */
export interface ErasedMessages {
  /** The number of dead letters and kept messages that were erased. */
  readonly erased: number;
  /** The messages that wait or run, up to 10,000 of each state. They were left as they are. */
  readonly living: readonly Pick<FoundMessage, 'id' | 'topic' | 'state'>[];
}

type Text = string | Uint8Array;

/**
 * Deletes the dead letters and the kept messages that have this key, and the results that inboxes in this database hold for them.
 * The marks of inboxes and the ids of `onceForMs` stay, so duplicates are still dropped. A dead letter that messages wait behind
 * goes on blocking them, without its content; it can be discarded, but not redriven.
 *
 * It reads the whole tables. After an error, call it again.
 */
export async function eraseMessages(
  db: SqlDatabase<Dialect> | EventDatabase,
  choice: { readonly key: string },
): Promise<ErasedMessages> {
  const key = identifierOption('key', optionNames('choice', choice, { key: true }).key);
  if (!hasStores(db)) databaseOption('db', db, ...DIALECTS);
  const living: ErasedMessages['living'][number][] = [];
  // In the order of a message's way, so that none is missed that moves on meanwhile.
  for (const state of ['scheduled', 'blocked', 'waiting'] as const)
    for (const { id, topic } of await findMessages(db, { key, state, limit: 10_000 }))
      living.push({ id, topic, state });
  const blocked = [...new Set(living.map(({ topic }) => topic))];
  const erased = await (hasStores(db)
    ? storesOf(db).admin.erase(key, blocked)
    : withSchema('outboxSchema', () => eraseRows(ours(db), key, blocked)));
  wakeSleepers();
  return { erased, living };
}

/** `AdminStore.erase` in SQL. Rows are found without locks, and changed one by one. */
async function eraseRows(db: SqlDatabase<Dialect>, key: string, blocked: readonly string[]): Promise<number> {
  const isPostgres = db.dialect === 'postgres';
  const { rows: kept } = await runQuoted<{ seq: unknown; id: Text }>(
    db,
    'select seq, id from outbox_published where `key` = ?',
    [key],
  );
  const { rows: dead } = await runQuoted<
    Record<'id' | 'topic', Text> & Record<'partition' | 'seq', unknown> & Record<'headers' | 'reason', string>
  >(
    db,
    `select \`partition\`, seq, id, topic, reason, headers${isPostgres ? '::text' : ''} as headers from outbox_dead where \`key\` = ?`,
    [key],
  );
  // First, because only those rows tell the ids.
  await eraseResults(db, new Set([key, ...[...kept, ...dead].map(({ id }) => textOf(id))]));
  for (const { seq } of kept)
    await runQuoted(db, 'delete from outbox_published where seq = ?', [Number(seq)]);
  const letter = '`partition` = ? and seq = ? and id = ?';
  const block = `\`partition\` = ? and topic = ? and \`key\` = ? and until = ${isPostgres ? `'infinity'` : NEVER}`;
  for (const row of dead) {
    const [partition, id, topic] = [Number(row.partition), textOf(row.id), textOf(row.topic)];
    const [ofLetter, ofBlock] = [
      [partition, Number(row.seq), id],
      [partition, topic, key],
    ];
    await db.transaction(async (tx) => {
      const stays =
        blocked.includes(topic) &&
        (await runQuoted(tx, `select 1 from outbox_key_block where ${block}`, ofBlock)).rows.length > 0;
      const [onLetter, onBlock] = stays
        ? [
            `update outbox_dead set payload = 'null', headers = '{}', reason = '${ERASED}'`,
            `update outbox_key_block set reason = '${ERASED}'`,
          ]
        : ['delete from outbox_dead', 'delete from outbox_key_block'];
      // Somebody may have redriven it meanwhile.
      if ((await runQuoted(tx, `${onLetter} where ${letter}`, ofLetter)).rowCount === 0) return;
      await runQuoted(tx, `${onBlock} where ${block}`, ofBlock);
      await deleteDedupeKey(tx, topic, id, row.headers);
    });
  }
  // A block keeps its error text until a relay deletes it.
  const isOver = `\`key\` = ? and until <= ${timeIn(db, 0)}`;
  const over = await runQuoted<{ partition: unknown; topic: Text }>(
    db,
    `select \`partition\`, topic from outbox_key_block where ${isOver}`,
    [key],
  );
  for (const { partition, topic } of over.rows)
    await runQuoted(db, `delete from outbox_key_block where \`partition\` = ? and topic = ? and ${isOver}`, [
      Number(partition),
      textOf(topic),
      key,
    ]);
  return kept.length + dead.filter(({ reason }) => reason !== ERASED).length;
}

async function eraseResults(db: SqlDatabase<Dialect>, ids: ReadonlySet<string>): Promise<void> {
  const { rows } = await withSchema('inboxSchema', () =>
    runQuoted<{ consumer: Text }>(db, 'select distinct consumer from inbox_seen'),
  ).catch((error: unknown) => {
    // A service may have an outbox without an inbox.
    if (errorCode(error) === 'SCHEMA_MISSING') return { rows: [] };
    throw error;
  });
  const text = 'update inbox_seen set result = null where consumer = ? and message_id = ?';
  for (const { consumer } of rows) for (const id of ids) await runQuoted(db, text, [textOf(consumer), id]);
}
