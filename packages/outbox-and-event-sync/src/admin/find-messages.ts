import { choiceOption, identifierOption, integerOption, numberOption } from '@quorate/runtime';
import type { Dialect, SqlConnection } from '@quorate/sql';
import { connectionOption, ours, withSchema } from '@quorate/sql/internal';
import { DIALECTS, NEVER, runPlain, textOf } from '../plain-sql.js';
import { sql } from '../sql.gen.js';

const STATES = ['waiting', 'blocked', 'scheduled', 'dead'] as const;

/** A message that is not published. */
export interface FoundMessage {
  readonly id: string;
  /**
   * `waiting`: it is handed over as soon as a relay has time. `blocked`: its key waits after a failure. `scheduled`: it is not
   * due. `dead`: it was given up.
   */
  readonly state: (typeof STATES)[number];
  readonly topic: string;
  readonly key: string;
  readonly payload: unknown;
  readonly headers: Readonly<Record<string, string>>;
  /** How often it was tried. */
  readonly attempts: number;
  /** The last error of the message, or of the one that its key waits for. */
  readonly reason: string | undefined;
  /** When it was published: milliseconds since the Unix epoch by the database's clock. */
  readonly createdAt: number;
}

/** Options of {@link findMessages}. Messages have to match all that are given. */
export interface FindMessagesOptions {
  readonly id?: string | undefined;
  readonly state?: FoundMessage['state'] | undefined;
  readonly topic?: string | undefined;
  readonly key?: string | undefined;
  /** A text that the payload contains, as JSON writes it. */
  readonly content?: string | undefined;
  /** Only those that were published within this many milliseconds. */
  readonly withinMs?: number | undefined;
  /** @defaultValue 100 */
  readonly limit?: number | undefined;
}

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
  connection: SqlConnection<Dialect>,
  options: FindMessagesOptions = {},
): Promise<FoundMessage[]> {
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  const { id, state, topic, key, content } = options;
  for (const [option, value] of Object.entries({ id, topic, key }))
    if (value !== undefined) identifierOption(option, value);
  if (state !== undefined) choiceOption('state', state, STATES);
  const limit = integerOption('limit', options.limit ?? 100, { min: 1, max: 10_000 });
  const withinMs = Math.round(numberOption('withinMs', options.withinMs ?? NEVER));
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
