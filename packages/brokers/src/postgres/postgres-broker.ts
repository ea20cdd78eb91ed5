/**
 * PostgreSQL itself as a broker, for services that share a database server and want nothing else to run.
 *
 * @packageDocumentation
 */
import {
  type Broker,
  type BrokerDriver,
  type BrokerOptions,
  type BrokerRecord,
  type ConsumeRequest,
  createBroker,
  GroupMember,
  type LeaseRecord,
  type MemberPort,
  noSubscriber,
  TopicLeases,
} from '@quorate/brokers';
import type { NotificationListener, Topics } from '@quorate/outbox';
import {
  headersOf,
  ServerHistory,
  HISTORY_SQL,
  readHistory,
  setHistory,
  urgently,
} from '@quorate/outbox/internal';
import { errorReporter, numberOption, onAbort, optionNames, randomId, systemRuntime } from '@quorate/runtime';
import { Alarm, CLOSE_GRACE_MS, coalesce, settleWithin } from '@quorate/runtime/internal';
import type { MigrationSet, SqlDatabase } from '@quorate/sql';
import {
  boundedDatabase,
  channelOf,
  databaseOption,
  hintsOf,
  type NumberedTable,
  SequenceCheck,
} from '@quorate/sql/internal';
import { sql } from './sql.gen.js';
import { markName } from '../groups/member-marks.js';
import { timeoutOption } from '../driver/timeout.js';
import { BROKER_OPTIONS } from '../driver/option-names.js';

/** The tables of the queue: `migrate(db, queueSchema)`. PostgreSQL. */
export const queueSchema: MigrationSet = {
  name: 'quorate_queue',
  migrations: [
    { id: 1, name: 'queue', sql: { postgres: sql['queue-1.postgres'] } },
    { id: 2, name: 'take by the primary key', sql: { postgres: sql['queue-2.postgres'] } },
    { id: 3, name: 'take from partitions', sql: { postgres: sql['queue-3.postgres'] } },
    { id: 4, name: 'lanes', sql: { postgres: sql['queue-4.postgres'] } },
    { id: 5, name: 'count deliveries', sql: { postgres: sql['queue-5.postgres'] } },
    { id: 6, name: 'drop queue_take', sql: { postgres: sql['queue-6.postgres'] } },
  ],
};

/** Options of {@link postgresBroker}. */
export interface PostgresBrokerOptions extends BrokerOptions {
  /** `pgListener(pool)` of `@quorate/sql/pg`: members are woken by each publication, and do not poll. */
  readonly listener?: NotificationListener;
  /**
   * How often a member looks for messages, in milliseconds.
   * @defaultValue 100; 5,000 with a `listener`
   */
  readonly pollMs?: number;
  /**
   * How long a consumer that is silent keeps its messages, in milliseconds. After a crash the others wait this long.
   * @defaultValue 10_000
   */
  readonly leaseMs?: number;
}

/** Returns one row without a number if there is no message. */
const TAKE = `select history, seq::text, id, topic, key, payload, headers, created_at, deliveries, hashtext(key) & 63 as share
  from (select ${HISTORY_SQL.postgres} as history) as server
  left join queue_take_next($1::text, $2::text[], $3::text, $4::float8, $5::integer, $6::boolean, $7::text[], $8::integer[]) on true`;

/**
 * Rows of a group (1) with these numbers (2) and this holder (3). Locked in one order, so that two statements cannot deadlock,
 * and one by one, or the planner would read the group's whole backlog.
 */
const HELD_ROWS = `group_name = $1 and seq = any (array(
  select (select seq from queue_message where group_name = $1 and seq = wanted and holder = $3 for update)
  from (select unnest($2::bigint[]) as wanted order by 1) as numbers))`;

const WAITING = sql['queue-waiting'].replace('{history}', HISTORY_SQL.postgres);

/** Deletes held rows, unless the server has another history (4). */
const ACKNOWLEDGE = `with gone as (delete from queue_message where ${HELD_ROWS} and ${HISTORY_SQL.postgres} = $4::text)
  select ${HISTORY_SQL.postgres} as history`;

const NUMBERED: NumberedTable = {
  table: 'queue_message',
  time: 'created_at',
  highest:
    'select max((select seq from queue_message where group_name = g.name order by seq desc limit 1)) from queue_group as g',
};

/** The rows that one statement lists or deletes. */
const PAGE_ROWS = 500;
/** A group that is gone looks like one without messages, so a member asks for it, at most this often. */
const GROUP_CHECK_MS = 1_000;

interface Row {
  readonly history: string;
  readonly seq: string;
  readonly id: string;
  readonly topic: string;
  readonly key: string;
  readonly payload: string;
  readonly headers: string;
  readonly created_at: number | string;
  readonly deliveries?: number | string;
  readonly share?: number | string;
}

/** A member's work under one lease on one server. */
interface Stint {
  readonly lease: AbortSignal;
  readonly history: ServerHistory;
  /** The signal of its deliveries, which aborts with either. */
  readonly signal: AbortSignal;
  readonly acknowledge: (seq: string) => Promise<unknown>;
}

/**
 * PostgreSQL as a broker, with a table for all groups. It may be the database of the outbox or another one, which has
 * `queueSchema`. A message counts as published once it is committed for every group that waits for its topic.
 */
export function postgresBroker<T extends object = Topics>(
  database: SqlDatabase,
  options: PostgresBrokerOptions = {},
): Broker<T> {
  const { listener, leaseMs = 10_000, pollMs = listener === undefined ? 100 : 5_000, ...common } = options;
  databaseOption('db', database, 'postgres');
  optionNames('options', options, {
    listener: true,
    pollMs: true,
    leaseMs: true,
    ...BROKER_OPTIONS,
  });
  numberOption('leaseMs', leaseMs, { min: 100, max: 3_600_000 });
  numberOption('pollMs', pollMs, { min: 1, max: 3_600_000 });
  const { runtime = systemRuntime } = common;
  const db = boundedDatabase(database, { statementTimeoutMs: timeoutOption(common), idleTimeoutMs: leaseMs });
  const sequences = new SequenceCheck(db, [NUMBERED], errorReporter(runtime, common));

  /** One for each member. It also remembers a notification that comes while its member looks for messages. */
  const alarms = new Set<Alarm>();
  let listening: Promise<() => Promise<void>> | undefined;
  const wake = (): void => {
    for (const alarm of alarms) alarm.ring();
  };

  const channel = channelOf(db, 'quorate_queue');
  const hints = hintsOf(db);
  /** A statement of its own, because PostgreSQL commits those that notify one after the other. Members that miss it poll. */
  const notifyMembers = async (): Promise<void> => {
    if (hints === undefined)
      await db.query(`select pg_notify($1, '')::text`, [channel]).catch(() => undefined);
    else hints.send(channel, '');
  };

  const declare: BrokerDriver['declare'] = async (topics, group) => {
    await db.query(
      'insert into queue_group (topic, name) select topic, $2 from unnest($1::text[]) as topic on conflict do nothing',
      [topics, group],
    );
  };

  const missing = async (topics: readonly string[], group: string): Promise<string[]> => {
    const { rows } = await db.query<{ topic: string }>(
      'select topic from queue_group where name = $1 and topic = any ($2::text[])',
      [group, topics],
    );
    return topics.filter((topic) => !rows.some((row) => row.topic === topic));
  };

  const driver: BrokerDriver = {
    name: 'PostgreSQL',
    // Half of the longest text, because JSON may grow when it is sent.
    capabilities: {
      order: 'group',
      maxBytes: 2 ** 28,
      partitioned: 'optional',
      mixedTopics: true,
      passesFailingKeys: 'always',
    },
    async publish(records) {
      const { rows } = await db.query<{ topic: string }>(sql['queue-publish'], [
        records.map(({ id }) => id),
        records.map(({ topic }) => topic),
        records.map(({ key }) => key),
        records.map(({ payload }) => payload),
        records.map(({ headers }) => JSON.stringify(headers)),
        records.map(({ createdAt }) => createdAt),
      ]);
      if (rows.length > 0) await notifyMembers();
      const stored = new Set(rows.map(({ topic }) => topic));
      return records.map(({ topic }) => (stored.has(topic) ? 'published' : { failed: noSubscriber(topic) }));
    },
    declare,
    async consume(request) {
      if (listener !== undefined) await (listening ??= listener.listen(channel, wake, { missed: wake }));
      return new GroupMember(memberPort(request), request, leaseMs, runtime);
    },
    missing,
    leases: { leaseMs, open: leaseRecord },
    async groups() {
      const { rows } = await db.query<{ name: string; topic: string }>('select name, topic from queue_group');
      return rows.map(({ name, topic }) => [name, topic]);
    },
    async lag(topics, group) {
      const { rows } = await db.query<{ count: string }>(
        'select count(*)::text as count from queue_message where group_name = $1 and topic = any ($2::text[])',
        [group, topics],
      );
      return Number(rows[0]?.count);
    },
    async *waiting(topic, group) {
      for (let after: string | undefined = '0'; after !== undefined;) {
        const { rows }: { rows: readonly Row[] } = await db.query<Row>(WAITING, [
          group,
          topic,
          after,
          PAGE_ROWS,
        ]);
        for (const row of rows) {
          const remove = async (): Promise<void> => {
            await db.query(
              `delete from queue_message where group_name = $1 and seq = $2::bigint and ${HISTORY_SQL.postgres} = $3::text`,
              [group, row.seq, row.history],
            );
          };
          yield { record: toRecord(row), remove };
        }
        after = rows.at(-1)?.seq;
      }
    },
    async remove(topics, group) {
      const most = 20 * PAGE_ROWS;
      const drop = async (): Promise<number> =>
        (await db.query(sql['queue-drop'], [group, topics, most])).rowCount;
      // The backlog goes while the group is still there, so that a removal that breaks off can be repeated.
      while ((await drop()) === most);
      await db.query('delete from queue_group where name = $1 and topic = any ($2::text[])', [group, topics]);
      while ((await drop()) > 0);
      await db.query('delete from queue_lease where name = any ($1::text[]) and until < clock_timestamp()', [
        [group, ...topics.map((topic) => markName(group, topic))],
      ]);
    },
    async close() {
      await Promise.all([
        settleWithin(runtime, CLOSE_GRACE_MS, hints?.flush()),
        listening?.then((stop) => stop()),
      ]);
    },
  };
  return createBroker<T>(driver, common);

  function leaseRecord(name: string): LeaseRecord {
    return {
      async read(signal) {
        const { rows } = await db.query<{ holder: string }>(
          'select holder from queue_lease where name = $1 and until > clock_timestamp()',
          [name],
          { signal, urgent: true },
        );
        return rows[0]?.holder ?? '';
      },
      async swap(expected, next, forMs, signal) {
        const { rows } = await db.query(sql['queue-lease'], [name, expected, next, forMs], {
          signal,
          urgent: true,
        });
        return rows.length > 0;
      },
    };
  }

  function memberPort(request: ConsumeRequest): MemberPort {
    const { topics, group, ordered, room, deliver, blockedKeys } = request;
    const leases = new TopicLeases(leaseRecord(group), request, runtime);
    const holder = randomId(runtime);
    /** The numbers of messages that are not acknowledged. */
    const held = new Set<string>();
    let stint: Stint | undefined;
    let checkedAtMs = runtime.monotonic();
    const alarm = new Alarm(runtime);
    const { share } = leases;
    const ring = (): void => {
      alarm.ring();
    };
    request.onUnblocked?.(ring);
    if (share !== undefined) share.onGain = ring;
    const take = async (
      own: readonly string[],
      most: number,
      { history }: Stint,
      partitions?: readonly number[],
    ): Promise<readonly Row[]> => {
      if (partitions?.length === 0) return [];
      await sequences.on(history.name);
      const values = [group, own, holder, leaseMs, most, ordered, blockedKeys?.() ?? [], partitions ?? null];
      const { rows } = await db.query<Row | { history: string; seq: null }>(TAKE, values);
      history.check(rows[0]?.history ?? '');
      return rows.filter((row) => row.seq !== null);
    };
    const free = async (
      own: readonly string[],
      kept: readonly string[],
      of: string | null,
    ): Promise<void> => {
      await db.query(sql['queue-free'], [group, own.map((topic) => `${group}\u0001${topic}`), kept, of]);
    };
    /** Delivers the rows in their order, and returns how many there were. */
    const handOver = (rows: readonly Row[], { signal, acknowledge: remove }: Stint): number => {
      for (const row of rows.toSorted((a, b) => Number(BigInt(a.seq) - BigInt(b.seq)))) {
        const { seq } = row;
        // A late statement of a partition's former holder may have marked it as its own.
        if (signal.aborted || (share !== undefined && held.has(seq))) continue;
        held.add(seq);
        const letGo = share?.hold(Number(row.share), row.key);
        const acknowledge = async (): Promise<void> => {
          await remove(seq);
          signal.throwIfAborted();
          held.delete(seq);
          letGo?.();
        };
        deliver({ record: toRecord(row), signal, acknowledge, redelivered: Number(row.deliveries) > 1 });
      }
      return rows.length;
    };
    /** Forgets the messages of the stint before. They are delivered again as far as the table has them. */
    const begin = async (lease: AbortSignal): Promise<Stint> => {
      const history = new ServerHistory(await readHistory(db), () => readHistory(urgently(db)));
      const signal = AbortSignal.any([lease, history.signal]);
      setHistory(signal, history);
      onAbort(history.signal, () => {
        if (held.size > 0 && !lease.aborted) request.failed(history.signal.reason);
        alarm.ring();
      });
      held.clear();
      share?.forgetMessages();
      const acknowledge = coalesce<string, undefined>(async (numbers) => {
        const { rows } = await db.query<{ history: string }>(ACKNOWLEDGE, [
          group,
          numbers,
          holder,
          history.name,
        ]);
        history.check(rows[0]?.history ?? '');
        return [];
      });
      return { lease, history, signal, acknowledge };
    };

    return {
      lease: leases.lease,
      async receive(open, lease, answered) {
        if (stint?.lease !== lease || stint.signal.aborted) stint = await begin(lease);
        const current = stint;
        alarms.add(alarm);
        onAbort(open, () => {
          alarms.delete(alarm);
          alarm.ring();
        });
        for (let freed = 0; !open.aborted && !current.signal.aborted;) {
          const most = await room();
          open.throwIfAborted();
          if (runtime.monotonic() - checkedAtMs >= GROUP_CHECK_MS) {
            checkedAtMs = runtime.monotonic();
            if ((await missing(topics, group)).length > 0) return;
          }
          open.throwIfAborted();
          const own = ordered ? leases.held : topics;
          // Those of former members, and those whose answer was lost on its way to this one.
          if (own.length !== freed) await free(own, [...held], ordered && !share ? null : holder);
          freed = own.length;
          const fetch = async (partitions?: readonly number[]): Promise<number> =>
            handOver(await take(own, most, current, partitions), current);
          const count = await (share === undefined ? fetch() : share.fetch(fetch));
          answered?.();
          if (count === 0) await alarm.wait(pollMs);
        }
      },
      async keep(signal) {
        if (held.size === 0) return;
        await db.query(
          `update queue_message set until = clock_timestamp() + $4 * interval '1 ms' where ${HELD_ROWS}`,
          [group, [...held], holder, leaseMs],
          { signal, urgent: true },
        );
      },
      release: () => free(topics, [], holder),
      declare: () => declare(topics, group, ordered),
      missing: () => missing(topics, group),
    };
  }
}

function toRecord({ id, topic, key, payload, headers, created_at: createdAt }: Row): BrokerRecord {
  return { id, topic, key, payload, headers: headersOf(headers), createdAt: Number(createdAt) };
}
