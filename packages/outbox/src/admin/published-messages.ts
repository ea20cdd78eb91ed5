// Messages that a relay with `keepPublishedMs` has published. They have a table of their own, so the outbox stays small.
import {
  identifierOption,
  integerOption,
  InvalidOptionError,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { reportUnknownOptions } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { connectionOption, databaseOption, ours, withSchema } from '@quorate/sql/internal';
import { insertMessages } from '../publish/insert-messages.js';
import { SEQUENCE_HEADER } from '../messages/key-gaps.js';
import { hashKey, timeOption, uuid7 } from '../messages/message.js';
import { DIALECTS, runPlain, textOf } from '../database/plain-sql.js';
import type { StoredRow } from '../store-contracts/publish-store.js';
import type { EventDatabase } from '../database/event-database.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import type { KeptRow, PublishedChoice } from '../store-contracts/admin-store.js';
import type { PublishedFilter, PublishedMessage } from '../store-contracts/admin-types.js';

interface Columns
  extends
    Readonly<Record<'id' | 'topic' | 'key' | 'payload' | 'headers', string | Uint8Array>>,
    Readonly<Record<'seq' | 'priority' | 'created_at' | 'published_at', number | string>> {}

const REPLAY_HEADER = 'replay-of';
/** Small, because producers of the same keys wait for each page. */
const REPLAY_PAGE = 100;

/**
 * Finds up to `limit` (default 100) messages that a relay with `keepPublishedMs` has kept, the oldest first. Only the time has
 * an index: this is for people, not for every request.
 *
 * @throws `InvalidOptionError` for a filter that is unknown or invalid.
 */
export async function findPublished(
  connection: SqlConnection<Dialect> | EventDatabase,
  options: PublishedFilter & { readonly limit?: number | undefined } = {},
): Promise<PublishedMessage[]> {
  reportUnknownOptions('findPublished', options, [
    'id',
    'topic',
    'key',
    'content',
    'since',
    'until',
    'limit',
  ]);
  const { limit = 100, ...filter } = options;
  const [choice, most] = [choiceOf(filter), integerOption('limit', limit, { min: 1, max: 10_000 })];
  if (hasStores(connection)) return storesOf(connection).admin.findPublished(choice, most);
  connectionOption('connection', connection, ...DIALECTS);
  return (await readPage(connection, choice, most)).map(messageOf);
}

/**
 * Puts kept messages into the outbox again, and returns how many. They join the end of their keys' queues in their old order.
 * Each gets a new id, so that it **takes effect again in every inbox**, and has the old one in the header `replay-of`. Earlier
 * replays are left out, unless `id` names one.
 *
 * Commits 100 messages at a time: after an error some may be replayed, and another call replays those again.
 *
 * @throws `InvalidOptionError` for a filter that is unknown or invalid, before anything is written.
 */
export async function replayPublished(
  db: SqlDatabase<Dialect> | EventDatabase,
  options: PublishedFilter & { readonly runtime?: Runtime },
): Promise<number> {
  reportUnknownOptions('replayPublished', options, [
    'id',
    'topic',
    'key',
    'content',
    'since',
    'until',
    'runtime',
  ]);
  const { runtime = systemRuntime, ...filter } = options;
  const choice = choiceOf(filter);
  const pages = hasStores(db)
    ? storesOf(db).admin.publishedPages(choice, REPLAY_PAGE)
    : pagesInSql(databaseOption('db', db, ...DIALECTS), choice);
  let replayed = 0;
  for await (const page of pages) {
    const copies = page
      .filter((row) => filter.id !== undefined || !(REPLAY_HEADER in headersOf(row)))
      .map((row) => copyOf(row, uuid7(runtime)));
    if (hasStores(db)) await db.transaction((tx) => storesOf(db).publish.insert(tx, copies, true));
    else await db.transaction((tx) => insertMessages(ours(tx), copies, true));
    replayed += copies.length;
  }
  return replayed;
}

async function* pagesInSql(db: SqlDatabase<Dialect>, choice: PublishedChoice): AsyncIterable<KeptRow[]> {
  // Relays go on adding messages meanwhile.
  const { rows } = await withSchema('outboxSchema', () =>
    ours(db).query('select max(seq) as seq from outbox_published'),
  );
  const range = { after: 0, last: Number(rows[0]?.['seq'] ?? 0) };
  for (;;) {
    const page = await readPage(db, choice, REPLAY_PAGE, range);
    if (page.length === 0) return;
    yield page.map((row) => ({
      id: textOf(row.id),
      topic: textOf(row.topic),
      key: textOf(row.key),
      payload: textOf(row.payload),
      headers: textOf(row.headers),
      priority: Number(row.priority),
    }));
    range.after = Number(page.at(-1)?.seq);
  }
}

function choiceOf(filter: PublishedFilter): PublishedChoice {
  // A mistyped filter must not choose everything.
  const names = { id: true, topic: true, key: true, content: true, since: true, until: true } as const;
  const { id, topic, key, content, since, until } = optionNames('options', filter, names);
  for (const [name, value] of Object.entries({ id, topic, key }))
    if (value !== undefined) identifierOption(name, value);
  if (content === '') throw new InvalidOptionError('content', content, 'a text that is not empty');
  return {
    ...filter,
    since: since === undefined ? undefined : timeOption('since', since),
    until: until === undefined ? undefined : timeOption('until', until),
  };
}

async function readPage(
  connection: SqlConnection<Dialect>,
  { id, topic, key, content, since, until }: PublishedChoice,
  limit: number,
  range?: { readonly after: number; readonly last: number },
): Promise<readonly Columns[]> {
  const conditions = new Map<string, unknown>([['seq > ?', range?.after ?? 0]]);
  if (range !== undefined) conditions.set('seq <= ?', range.last);
  for (const [name, value] of Object.entries({ id, topic, key }))
    if (value !== undefined) conditions.set(`m.${name} = ?`, value);
  if (since !== undefined) conditions.set('published_at >= ?', since);
  if (until !== undefined) conditions.set('published_at < ?', until);
  if (content !== undefined)
    conditions.set(`${connection.dialect === 'postgres' ? 'strpos' : 'instr'}(payload, ?) > 0`, content);
  const text = `select * from outbox_published as m where ${[...conditions.keys()].join(' and ')} order by seq limit ${limit}`;
  return (
    await withSchema('outboxSchema', () =>
      runPlain<Columns>(ours(connection), text, [...conditions.values()]),
    )
  ).rows;
}

/** An object also where a producer in SQL has written other JSON. */
const headersOf = (row: Pick<Columns, 'headers'>): Record<string, string> => ({
  ...(JSON.parse(textOf(row.headers)) as object),
});

function messageOf(row: Columns): PublishedMessage {
  return {
    id: textOf(row.id),
    topic: textOf(row.topic),
    key: textOf(row.key),
    payload: JSON.parse(textOf(row.payload)) as unknown,
    headers: headersOf(row),
    createdAt: Number(row.created_at),
    publishedAt: Number(row.published_at),
  };
}

function copyOf(row: KeptRow, id: string): StoredRow {
  const ordered = row.key !== row.id;
  const key = ordered ? row.key : id;
  return {
    ...row,
    id,
    key,
    keyHash: hashKey(key),
    ordered,
    // Its old number would look like a gap to an inbox that has not seen the series.
    headers: JSON.stringify({ ...headersOf(row), [SEQUENCE_HEADER]: undefined, [REPLAY_HEADER]: row.id }),
    deliverAt: undefined,
  };
}
