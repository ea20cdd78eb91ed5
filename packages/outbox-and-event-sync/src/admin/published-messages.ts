// Messages that a relay with `keepPublishedMs` has published. They have a table of their own, so the outbox stays small.
import {
  identifierOption,
  integerOption,
  InvalidOptionError,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { type Loop, startLoop } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { connectionOption, databaseOption, ours, withSchema } from '@quorate/sql/internal';
import { insertMessages } from '../publish/insert-messages.js';
import { SEQUENCE_HEADER } from '../inbox/key-gaps.js';
import { hashKey, type MessageRow, timeOption, uuid7 } from '../message.js';
import { DIALECTS, listOf, runPlain, textOf } from '../plain-sql.js';
import type { RelaySettings } from '../relay/relay-options.js';

/** A message that a relay has published and kept. */
export interface PublishedMessage {
  readonly id: string;
  readonly topic: string;
  readonly key: string;
  readonly payload: unknown;
  readonly headers: Readonly<Record<string, string>>;
  /** When it entered the outbox: milliseconds since the Unix epoch by the database's clock. */
  readonly createdAt: number;
  /** When the relay wrote down that it was published, likewise. */
  readonly publishedAt: number;
}

/** A choice of published messages. They have to match all that is given. */
export interface PublishedFilter {
  readonly id?: string | undefined;
  readonly topic?: string | undefined;
  readonly key?: string | undefined;
  /** A text that the payload contains, as JSON writes it. */
  readonly content?: string | undefined;
  /** The earliest `publishedAt`: a `Date`, or milliseconds since the Unix epoch. */
  readonly since?: Date | number | undefined;
  /** The first `publishedAt` that is left out. */
  readonly until?: Date | number | undefined;
}

interface Columns
  extends
    Readonly<Record<'id' | 'topic' | 'key' | 'payload' | 'headers', string | Uint8Array>>,
    Readonly<Record<'seq' | 'priority' | 'created_at' | 'published_at', number | string>> {}

const REPLAY_HEADER = 'replay-of';
/** Small, because producers of the same keys wait for each page. */
const REPLAY_PAGE = 100;
const PRUNE = { rows: 1_000, everyMs: 10_000 };

/**
 * Finds up to `limit` (default 100) messages that a relay with `keepPublishedMs` has kept, the oldest first. Only the time has
 * an index: this is for people, not for every request.
 *
 * @throws `InvalidOptionError` for a filter that is unknown or invalid.
 */
export async function findPublished(
  connection: SqlConnection<Dialect>,
  options: PublishedFilter & { readonly limit?: number | undefined } = {},
): Promise<PublishedMessage[]> {
  connectionOption('connection', connection, ...DIALECTS);
  const { limit = 100, ...filter } = options;
  return (await readPage(connection, filter, integerOption('limit', limit, { min: 1, max: 10_000 }))).map(
    messageOf,
  );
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
  db: SqlDatabase<Dialect>,
  options: PublishedFilter & { readonly runtime?: Runtime },
): Promise<number> {
  databaseOption('db', db, ...DIALECTS);
  const { runtime = systemRuntime, ...filter } = options;
  // Relays go on adding messages meanwhile.
  const { rows } = await withSchema('outboxSchema', () =>
    ours(db).query('select max(seq) as seq from outbox_published'),
  );
  const range = { after: 0, last: Number(rows[0]?.['seq'] ?? 0) };
  for (let replayed = 0; ;) {
    const page = await readPage(db, filter, REPLAY_PAGE, range);
    if (page.length === 0) return replayed;
    const copies = page
      .filter((row) => filter.id !== undefined || !(REPLAY_HEADER in headersOf(row)))
      .map((row) => copyOf(row, uuid7(runtime)));
    await db.transaction((tx) => insertMessages(ours(tx), copies, true));
    replayed += copies.length;
    range.after = Number(page.at(-1)?.seq);
  }
}

/** Starts to delete kept messages when their time is over, in short transactions. */
export function startPruning<T extends object>(settings: RelaySettings<T>): Loop {
  const { runtime, timeoutMs, failures } = settings;
  return startLoop({
    runtime,
    what: 'deleting old published messages',
    turnTimeoutMs: 4 * timeoutMs,
    backoff: { minMs: PRUNE.everyMs, jitter: 'none' },
    report(error) {
      failures.report(error, 'the relay could not delete old published messages, and tries again');
    },
    turn: async () => ((await prunePublished(settings)) ? 0 : PRUNE.everyMs),
  });
}

/** Deletes one batch of old published messages, and returns whether there may be more. */
export async function prunePublished<T extends object>({
  db,
  keepPublishedMs,
}: RelaySettings<T>): Promise<boolean> {
  const { rows } = await runPlain<Pick<Columns, 'seq'>>(
    db,
    `select seq from outbox_published where published_at < {now} - ? order by published_at limit ${PRUNE.rows}`,
    [keepPublishedMs],
  );
  const numbers = listOf(rows.map(({ seq }) => Number(seq)));
  if (rows.length > 0)
    await db.transaction((tx) => tx.query(`delete from outbox_published where seq in (${numbers})`));
  return rows.length === PRUNE.rows;
}

async function readPage(
  connection: SqlConnection<Dialect>,
  filter: PublishedFilter,
  limit: number,
  range?: { readonly after: number; readonly last: number },
): Promise<readonly Columns[]> {
  // A mistyped filter must not choose everything.
  optionNames('options', filter, {
    id: true,
    topic: true,
    key: true,
    content: true,
    since: true,
    until: true,
  });
  const { id, topic, key, content, since, until } = filter;
  const conditions = new Map<string, unknown>([['seq > ?', range?.after ?? 0]]);
  if (range !== undefined) conditions.set('seq <= ?', range.last);
  for (const [name, value] of Object.entries({ id, topic, key }))
    if (value !== undefined) conditions.set(`m.${name} = ?`, identifierOption(name, value));
  if (since !== undefined) conditions.set('published_at >= ?', timeOption('since', since));
  if (until !== undefined) conditions.set('published_at < ?', timeOption('until', until));
  if (content === '') throw new InvalidOptionError('content', content, 'a text that is not empty');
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
const headersOf = (row: Columns): Record<string, string> => ({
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

function copyOf(row: Columns, id: string): MessageRow {
  const ordered = textOf(row.key) !== textOf(row.id);
  const key = ordered ? textOf(row.key) : id;
  return {
    id,
    topic: textOf(row.topic),
    key,
    keyHash: hashKey(key),
    ordered,
    payload: textOf(row.payload),
    // Its old number would look like a gap to an inbox that has not seen the series.
    headers: JSON.stringify({
      ...headersOf(row),
      [SEQUENCE_HEADER]: undefined,
      [REPLAY_HEADER]: textOf(row.id),
    }),
    priority: Number(row.priority),
    deliverAt: undefined,
  };
}
