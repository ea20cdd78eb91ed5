import type { Dialect, SqlConnection } from '@quorate/sql';
import { NOW_MS } from '@quorate/sql/internal';
import { NEVER, runPlain } from '../../database/plain-sql.js';

/**
 * The milliseconds until a message of `topics` is due, or `Infinity`; null stands for all topics. A message waits for its time, or
 * for the end of its key's pause. The messages of a paused topic are never due.
 */
export async function nextDueMs(
  db: SqlConnection<Dialect>,
  topics: readonly string[] | null,
): Promise<number> {
  if (topics?.length === 0) return Infinity;
  const isPostgres = db.dialect === 'postgres';
  const msOf = (time: string): string => (isPostgres ? `date_part('epoch', ${time}) * 1000` : time);
  // Without `is true`, PostgreSQL 19 makes a join of this, and reads all rows instead of the first one of an index.
  const isOurs = (table: string): string =>
    `(${table}.topic not in (select topic from outbox_paused_topic)) ${isPostgres ? 'is true' : ''}` +
    (topics === null ? '' : ` and ${table}.topic in (${topics.map(() => '?').join(', ')})`);
  const sameKey = ['partition', 'topic', 'key']
    .map((name) => (isPostgres ? name : `\`${name}\``))
    .map((name) => `b.${name} = m.${name}`)
    .join(' and ');
  const { rows } = await runPlain<Record<'ready' | 'blocked' | 'scheduled' | 'present', unknown>>(
    db,
    `select ${NOW_MS[db.dialect]} as present,
       (select 1 from outbox_message m where ${isOurs('m')} and not exists (select 1 from outbox_key_block b where ${sameKey}) limit 1) as ready,
       (select ${msOf('min(b.until)')} from outbox_key_block b where ${isOurs('b')} and exists (select 1 from outbox_message m where ${sameKey})) as blocked,
       (select ${msOf('min(s.deliver_at)')} from outbox_scheduled s where ${isOurs('s')}) as scheduled`,
    [topics, topics, topics].flatMap((list) => list ?? []),
  );
  const { ready = null, blocked, scheduled, present } = rows[0] ?? {};
  if (ready !== null) return 0;
  const dueAt = Math.min(Number(blocked ?? Infinity), Number(scheduled ?? Infinity));
  // A key that waits for a person is blocked until a time that never comes.
  return dueAt >= NEVER ? Infinity : dueAt - Number(present);
}
