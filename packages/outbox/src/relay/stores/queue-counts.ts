/** Counts the messages of each topic in SQL. Every statement follows an index, and stops at the cap. */
import { MAX_QUEUES, QUEUE_CAP } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { sqlWorkerReports, withSchema } from '@quorate/sql/internal';
import { NEVER, runPlain, textOf } from '../../database/plain-sql.js';
import { KEY_LEASE_REASON } from '../../store-contracts/key-leases.js';
import type { MessageGroup, QueueStore, Shelf } from '../../store-contracts/queue-store.js';
import { liveRelay } from '../../store-contracts/relay-store.js';

type Text = string | Uint8Array;

const TABLES = { scheduled: 'outbox_scheduled', dead: 'outbox_dead' } as const;
const LANES = `outbox_partition as p cross join (select -1 as priority union all select 0 union all select 1) as l`;
/** The expressions of PostgreSQL's index `outbox_message_key`. */
const IN_LANE = 'm.partition * 3 + m.priority = p.partition * 3 + l.priority';
const LINE = `(left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C"`;

/** The counts of a database with deadlines. */
export function sqlQueueStore(db: SqlDatabase<Dialect>): QueueStore {
  const now = nowIn(db);
  return {
    reports: sqlWorkerReports(db, 'outbox_worker'),
    async hasWork() {
      const [row] = await select<Record<'queued' | 'due', unknown>>(
        db,
        `select (select min(m.partition) from outbox_message as m) as queued, (
           select 1 from outbox_partition as p
           where (select min(s.deliver_at) from outbox_scheduled as s where s.partition = p.partition) <= ${now} limit 1
         ) as due`.replaceAll('.partition', `.${quoted(db, 'partition')}`),
      );
      return (row?.queued ?? row?.due ?? null) !== null;
    },
    async relays() {
      const text = `select owner, topics from outbox_relay left join outbox_relay_topics using (owner) where lease_until > ${now}`;
      return (await select<Parameters<typeof liveRelay>[0]>(db, text)).map(liveRelay);
    },
    topics: (shelf) => topicsOn(db, shelf),
    async count(shelf, topic, dueOnly) {
      const rows = await select<Record<'n' | 'failed' | 'oldest' | 'present', unknown> & { hold: Text }>(
        db,
        `select hold, count(*) as n, sum(case when attempts > 0 then 1 else 0 end) as failed,
           ${msOf(db, 'min(since)')} as oldest, {now} as present
         from (${holdsOn(db, shelf, dueOnly)}) as counted group by hold`,
        [topic],
      );
      return rows.map((row) => ({
        hold: textOf(row.hold) as MessageGroup['hold'],
        count: Number(row.n),
        failed: Number(row.failed),
        oldestAt: Number(row.oldest),
        now: Number(row.present),
      }));
    },
  };
}

/** See `QueueStore.topics`. It steps through an index from each topic to the next. */
export async function topicsOn(db: SqlConnection<Dialect>, shelf: Shelf): Promise<string[]> {
  if (shelf === 'queued' && db.dialect === 'mysql') {
    // MySQL makes those steps by itself for a grouping, and not for a range that depends on another table.
    const rows = await select<{ topic: Text }>(
      db,
      `select distinct topic from (
         select \`partition\`, priority, topic from outbox_message force index (outbox_message_key) group by 1, 2, 3
       ) as found limit ${MAX_QUEUES}`,
    );
    return rows.map(({ topic }) => textOf(topic));
  }
  const text =
    shelf !== 'queued'
      ? `select min(topic) as topic from ${TABLES[shelf]} where topic > ?`
      : db.dialect === 'postgres'
        ? `select split_part(min((
             select ${LINE} from outbox_message as m where ${IN_LANE} and ${LINE} > ?::text || chr(2) order by 1 limit 1
           )), chr(1), 1) as topic from ${LANES}`
        : `select min((
             select m.topic from outbox_message as m indexed by outbox_message_key
             where m.partition = p.partition and m.priority = l.priority and m.topic > ? order by m.topic limit 1
           )) as topic from ${LANES}`;
  const topics: string[] = [];
  while (topics.length < MAX_QUEUES) {
    const topic = (await select<{ topic: Text | null }>(db, text, [topics.at(-1) ?? '']))[0]?.topic ?? null;
    if (topic === null) break;
    topics.push(textOf(topic));
  }
  return topics;
}

/** A query for up to `QUEUE_CAP` messages of the topic that is its one parameter. `condition` names the message `m`. */
export function messagesOn(db: SqlConnection<Dialect>, shelf: Shelf, condition = '1 = 1'): string {
  const limit = `limit ${QUEUE_CAP}`;
  const columns = `m.${quoted(db, 'partition')}, m.topic, m.${quoted(db, 'key')}, m.id, m.created_at`;
  if (shelf !== 'queued') {
    const [more, order] = shelf === 'dead' ? ['m.reason', ''] : ['m.deliver_at', 'order by m.deliver_at'];
    return `select ${columns}, ${more} from ${TABLES[shelf]} as m where m.topic = ? and ${condition} ${order} ${limit}`;
  }
  if (db.dialect === 'postgres')
    return `select m.* from (select ?::text as topic) as t cross join ${LANES} cross join lateral (
        select ${columns}, m.attempts from outbox_message as m
        where ${IN_LANE} and ${LINE} > t.topic || chr(1) and ${LINE} < t.topic || chr(2) and ${condition}
        order by ${LINE} ${limit}
      ) as m ${limit}`;
  return `select ${columns}, m.attempts from ${plainLanes(db)} and m.topic = ? and ${condition} ${limit}`;
}

/** See `ScheduleStore.isQueued`. */
export async function isQueued(
  db: SqlConnection<Dialect>,
  { id, topic, key }: Readonly<Record<'id' | 'topic' | 'key', string>>,
): Promise<boolean> {
  const text =
    db.dialect === 'postgres'
      ? `select 1 as found from ${LANES} cross join lateral (
           select from outbox_message as m where ${IN_LANE} and ${LINE} = ?::text || chr(1) || ?::text and m.id = ? limit 1
         ) as m limit 1`
      : `select 1 as found from ${plainLanes(db)} and m.topic = ? and m.\`key\` = ? and m.id = ? limit 1`;
  return (await select(db, text, [topic, key, id])).length > 0;
}

/** The messages `m` of each partition and priority in MySQL and SQLite, up to the first conditions. */
function plainLanes({ dialect }: SqlConnection<Dialect>): string {
  const [join, index] =
    dialect === 'mysql'
      ? ['straight_join', 'force index (outbox_message_key)']
      : ['cross join', 'indexed by outbox_message_key'];
  return `${LANES} ${join} outbox_message as m ${index} where m.\`partition\` = p.\`partition\` and m.priority = l.priority`;
}

/** A query for the `hold`, `attempts` and `since` of those messages. */
function holdsOn(db: SqlConnection<Dialect>, shelf: Shelf, dueOnly: boolean): string {
  const now = nowIn(db);
  if (shelf === 'dead')
    return `select 'dead' as hold, 0 as attempts, created_at as since from (${messagesOn(db, shelf)}) as m`;
  if (shelf === 'scheduled')
    return `select case when deliver_at <= ${now} then 'free' else 'scheduled' end as hold, 0 as attempts, deliver_at as since
      from (${messagesOn(db, shelf, dueOnly ? `m.deliver_at <= ${now}` : undefined)}) as m`;
  const sameKey = ['partition', 'topic', 'key'].map(
    (name) => `b.${quoted(db, name)} = m.${quoted(db, name)}`,
  );
  const block = `${sameKey.join(' and ')} and b.until > ${now}`;
  const [join, never] =
    db.dialect === 'postgres'
      ? // A plain join could read all blocks.
        [`lateral (select * from outbox_key_block as b where ${block} offset 0) as b on true`, `'infinity'`]
      : [`outbox_key_block as b on ${block}`, NEVER];
  return `select case when b.until is null or b.reason like '${KEY_LEASE_REASON}%' then 'free'
      when b.reason = 'waits for a limit' then 'limit' when b.until >= ${never} then 'dead-key' else 'pause' end as hold,
      m.attempts, m.created_at as since
    from (${messagesOn(db, shelf)}) as m left join ${join}`;
}

function nowIn({ dialect }: SqlConnection<Dialect>): string {
  return dialect === 'postgres' ? 'statement_timestamp()' : '{now}';
}

function msOf({ dialect }: SqlConnection<Dialect>, time: string): string {
  return dialect === 'postgres' ? `date_part('epoch', ${time}) * 1000` : time;
}

function quoted({ dialect }: SqlConnection<Dialect>, name: string): string {
  return dialect === 'postgres' ? name : `\`${name}\``;
}

async function select<Row>(
  db: SqlConnection<Dialect>,
  text: string,
  values?: readonly unknown[],
): Promise<readonly Row[]> {
  return (await withSchema('outboxSchema', () => runPlain<Row>(db, text, values))).rows;
}
