import { choiceOption, identifierOption, integerOption, numberOption } from '@quorate/runtime';
import { reportUnknownOptions } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection } from '@quorate/sql';
import { connectionOption, ours, withSchema } from '@quorate/sql/internal';
import { DIALECTS, NEVER, runPlain, textOf } from '../database/plain-sql.js';
import { sql } from '../sql.gen.js';
import type { EventDatabase } from '../database/event-database.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import { type FindMessagesOptions, type FoundMessage, STATES } from '../store-contracts/admin-types.js';

type Text = string | Uint8Array;

interface Columns {
  readonly id: Text;
  readonly state: FoundMessage['state'];
  readonly topic: Text;
  readonly key: Text;
  readonly payload: string;
  readonly headers: string;
  readonly attempts: number | string;
  readonly reason: string | null;
  readonly created_at: number | string;
}

/** Finds messages that are not published, the oldest first. Reads the whole outbox: for people, not for every request. */
export async function findMessages(
  connection: SqlConnection<Dialect> | EventDatabase,
  options: FindMessagesOptions = {},
): Promise<FoundMessage[]> {
  reportUnknownOptions('findMessages', options, [
    'id',
    'state',
    'topic',
    'key',
    'content',
    'withinMs',
    'limit',
  ]);
  const { id, state, topic, key, content } = options;
  for (const [option, value] of Object.entries({ id, topic, key }))
    if (value !== undefined) identifierOption(option, value);
  if (state !== undefined) choiceOption('state', state, STATES);
  const limit = integerOption('limit', options.limit ?? 100, { min: 1, max: 10_000 });
  const withinMs = Math.round(numberOption('withinMs', options.withinMs ?? NEVER));
  if (hasStores(connection)) return storesOf(connection).admin.findMessages({ ...options, limit });
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  const wanted = [id, state, topic, key, content];
  const { rows } = await withSchema('outboxSchema', () =>
    dialect === 'postgres'
      ? ours(connection).query<Columns>(sql['find.postgres'], [
          ...wanted.map((value) => value ?? null),
          limit,
          withinMs,
        ])
      : runPlain<Columns>(ours(connection), sql['find.plain'].replace('{limit}', String(limit)), [
          ...wanted.flatMap((value = '') => [value, value]),
          withinMs,
        ]),
  );
  return rows.map((row) => ({
    id: textOf(row.id),
    state: row.state,
    topic: textOf(row.topic),
    key: textOf(row.key),
    payload: JSON.parse(row.payload) as unknown,
    headers: JSON.parse(row.headers) as Record<string, string>,
    attempts: Number(row.attempts),
    reason: row.reason ?? undefined,
    createdAt: Number(row.created_at),
  }));
}
