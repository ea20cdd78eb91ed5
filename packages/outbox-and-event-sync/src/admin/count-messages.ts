import { numberOption } from '@quorate/runtime';
import type { Dialect, SqlConnection } from '@quorate/sql';
import { connectionOption, ours, withSchema } from '@quorate/sql/internal';
import { DIALECTS, runPlain, textOf } from '../plain-sql.js';
import type { FoundMessage } from './find-messages.js';

/** The number of unpublished messages with one state, topic and error. */
export interface MessageCount {
  readonly state: FoundMessage['state'];
  readonly topic: string;
  /** The first 200 characters of the error of dead and blocked messages. */
  readonly reason: string | undefined;
  readonly count: number;
  /** The id of one of them. */
  readonly id: string;
  /** Whether counting stopped early, so that there may be more. */
  readonly atLeast: boolean;
}

/** The most rows that are read of each table. */
const MAX_COUNTED = 10_000;

type Text = string | Uint8Array;

/**
 * Counts unpublished messages by state, topic and error. It reads at most 10,000 each of the pending, the scheduled and the dead.
 * @param options `withinMs`: only those that were published within this many milliseconds
 */
export async function countMessages(
  connection: SqlConnection<Dialect>,
  options: { readonly withinMs?: number | undefined } = {},
): Promise<MessageCount[]> {
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  const isPostgres = dialect === 'postgres';
  const ago = (ms: number): string =>
    isPostgres ? `now() - interval '${ms} milliseconds'` : `{now} - ${ms}`;
  const { withinMs } = options;
  const recent =
    withinMs === undefined
      ? ''
      : `where m.created_at >= ${ago(Math.round(numberOption('withinMs', withinMs)))}`;
  const tables = [
    `select case when b.until is null then 'waiting' else 'blocked' end as state, m.id, m.topic, b.reason
     from outbox_message as m left join outbox_key_block as b
       on b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > ${ago(0)}`,
    `select 'scheduled' as state, id, topic, '' as reason from outbox_scheduled as m`,
    `select 'dead' as state, id, topic, reason from outbox_dead as m`,
  ];
  const counts: MessageCount[] = [];
  for (const table of tables) {
    const { rows } = await withSchema('outboxSchema', () =>
      runPlain<{ state: MessageCount['state']; topic: Text; cause: string | null; n: unknown; one: Text }>(
        ours(connection),
        `select state, topic, substr(reason, 1, 200) as cause, count(*) as n, min(id) as one
         from (${table} ${recent} limit ${MAX_COUNTED}) as counted group by 1, 2, 3`,
      ),
    );
    const atLeast = rows.reduce((sum, { n }) => sum + Number(n), 0) === MAX_COUNTED;
    for (const { state, topic, cause, n, one } of rows) {
      const reason = cause === null || cause === '' ? undefined : cause;
      counts.push({ state, topic: textOf(topic), reason, count: Number(n), id: textOf(one), atLeast });
    }
  }
  return counts;
}
