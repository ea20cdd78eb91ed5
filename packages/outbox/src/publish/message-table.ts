/** The waiting messages of any kind of database, for a link to a broker. Its rows are checked and in order already. */
import type { Runtime } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { boundedDatabase, databaseOption, ours, unprepared, workLimits } from '@quorate/sql/internal';
import type { EventDatabase } from '../database/event-database.js';
import { DIALECTS, quotedFor, runPlain, textOf } from '../database/plain-sql.js';
import { inboxTransaction } from '../inbox/work-not-begun.js';
import { sql } from '../sql.gen.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import type { StoredRow } from '../store-contracts/publish-store.js';
import { insertMessages, type Stored, storeMessages } from './insert-messages.js';

/** The member of a relay that runs a write, and begins the stored messages without reading them again. */
export const TAKE_STORED = Symbol.for('@quorate/outbox#takeStored');

/** A relay, if it has that member. */
export interface TakesStored {
  [TAKE_STORED]?(write: () => Promise<Stored>): Promise<void>;
  wake(): void;
}

/** More messages at a time are a backlog, for which a page costs less than a look at each key. */
const MAX_HANDED_OVER = 32;

/** Writes and counts messages. It locks no key. */
export interface MessageTable {
  insert(tx: unknown, rows: readonly StoredRow[]): Promise<void>;
  /** Inserts in a transaction of its own. The `relay` gets the messages, or else is woken. */
  store(rows: readonly StoredRow[], signal: AbortSignal, relay?: TakesStored): Promise<void>;
  /** Counts the messages of the topics that have not failed, and whose keys are not blocked. It may stop at `most`. */
  countReady(topics: readonly string[], most: number, signal: AbortSignal): Promise<number>;
  /** Whether a topic has messages that are neither scheduled nor dead. */
  hasPending(topic: string, signal: AbortSignal): Promise<boolean>;
  /** Counts all that are neither scheduled nor dead, and reads the whole outbox. Kept for `@quorate/brokers` 1.0.0. */
  count(topics: readonly string[], signal: AbortSignal): Promise<number>;
}

const READY = `m.last_error is null and not exists (select 1 from outbox_key_block as b
  where b.\`partition\` = m.\`partition\` and b.topic = m.topic and b.\`key\` = m.\`key\`)`;

/** The table of a database. */
export function messageTable(db: SqlDatabase<Dialect> | EventDatabase, runtime: Runtime): MessageTable {
  if (hasStores(db)) {
    const { publish, admin } = storesOf(db);
    return {
      insert: (tx, rows) => publish.insert(publish.transactionOf(tx), rows, false),
      async store(rows, signal, relay) {
        await db.transaction((tx) => publish.insert(tx, rows, false), { signal });
        relay?.wake();
      },
      countReady: (topics, most) => admin.countReady?.(topics, most) ?? admin.countPending(topics),
      hasPending: async (topic) => admin.hasPending?.(topic) ?? (await admin.countPending([topic])) > 0,
      count: (topics) => admin.countPending(topics),
    };
  }
  databaseOption('db', db, ...DIALECTS);
  const limits = { ...workLimits(), runtime };
  const insert: MessageTable['insert'] = (tx, rows) =>
    insertMessages(ours(tx as SqlTransaction<Dialect>), rows, false);
  return {
    insert,
    async store(rows, signal, relay) {
      const isPlain = rows.every(({ deliverAt, dedupeKey }) => (deliverAt ?? dedupeKey) === undefined);
      if (db.dialect === 'postgres' && isPlain && rows.length <= MAX_HANDED_OVER && relay?.[TAKE_STORED])
        return relay[TAKE_STORED](() => storeMessages(boundedDatabase(db, { ...limits, signal }), rows));
      await inboxTransaction(db, { ...limits, signal }, (tx) => insert(tx, rows));
      relay?.wake();
    },
    countReady: (topics, most, signal) =>
      countIn(boundedDatabase(db, { ...limits, signal }), topics, READY, most),
    hasPending: async (topic, signal) =>
      (await countIn(boundedDatabase(db, { ...limits, signal }), [topic], '1 = 1', 1)) > 0,
    async count(topics, signal) {
      const { rows } = await runPlain<{ topic: string | Uint8Array; n: unknown }>(
        boundedDatabase(db, { ...limits, signal }),
        'select topic, count(*) as n from outbox_message group by topic',
      );
      return rows.reduce((sum, { topic, n }) => sum + (topics.includes(textOf(topic)) ? Number(n) : 0), 0);
    },
  };
}

/** Reads along the index of keys, so the messages of other topics cost nothing. */
async function countIn(
  db: SqlDatabase<Dialect>,
  topics: readonly string[],
  condition: string,
  most: number,
): Promise<number> {
  if (topics.length === 0) return 0;
  const isMysql = db.dialect === 'mysql';
  const parts: Readonly<Record<string, string>> = {
    condition,
    most: String(most),
    topics: topics.map(() => '?').join(),
    join: isMysql ? 'straight_join' : 'cross join',
    by_key: isMysql ? 'force index (outbox_message_key)' : 'indexed by outbox_message_key',
  };
  const text = quotedFor(
    db,
    sql[db.dialect === 'postgres' ? 'count-topics.postgres' : 'count-topics.plain'].replace(
      /\{(\w+)\}/g,
      (_, name: string) => parts[name] ?? '',
    ),
  );
  const { rows } = await (db.dialect === 'postgres'
    ? unprepared(db).query<{ n: unknown }>(text, [topics])
    : runPlain<{ n: unknown }>(unprepared(db), text, topics));
  return Number(rows[0]?.n);
}
