import { numberOption } from '@quorate/runtime';
import { reportUnknownOptions } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection } from '@quorate/sql';
import { connectionOption, ours, withSchema } from '@quorate/sql/internal';
import { DIALECTS, runPlain, textOf } from '../database/plain-sql.js';
import type { EventDatabase } from '../database/event-database.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import { MAX_COUNTED, type MessageCount } from '../store-contracts/admin-types.js';

type Text = string | Uint8Array;

/**
 * Counts unpublished messages by state, topic and error. It reads at most 10,000 each of the pending, the scheduled and the dead.
 * @param options `withinMs`: only those that were published within this many milliseconds
 */
export async function countMessages(
  connection: SqlConnection<Dialect> | EventDatabase,
  options: { readonly withinMs?: number | undefined } = {},
): Promise<MessageCount[]> {
  reportUnknownOptions('countMessages', options, ['withinMs']);
  const withinMs =
    options.withinMs === undefined ? undefined : Math.round(numberOption('withinMs', options.withinMs));
  if (hasStores(connection)) return storesOf(connection).admin.countMessages(withinMs);
  const { dialect } = connectionOption('connection', connection, ...DIALECTS);
  const isPostgres = dialect === 'postgres';
  const ago = (ms: number): string =>
    isPostgres ? `now() - interval '${ms} milliseconds'` : `{now} - ${ms}`;
  const recent = withinMs === undefined ? '' : `where m.created_at >= ${ago(withinMs)}`;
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
