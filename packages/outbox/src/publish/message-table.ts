/** The waiting messages of any kind of database, for a link to a broker. Its rows are checked and in order already. */
import type { Runtime } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { boundedDatabase, databaseOption, ours, workLimits } from '@quorate/sql/internal';
import type { EventDatabase } from '../database/event-database.js';
import { DIALECTS, runPlain, textOf } from '../database/plain-sql.js';
import { inboxTransaction } from '../inbox/work-not-begun.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';
import type { StoredRow } from '../store-contracts/publish-store.js';
import { insertMessages } from './insert-messages.js';

/** Writes and counts messages. It locks no key. */
export interface MessageTable {
  insert(tx: unknown, rows: readonly StoredRow[]): Promise<void>;
  /** Inserts in a transaction of its own. */
  store(rows: readonly StoredRow[], signal: AbortSignal): Promise<void>;
  /** Counts the messages of the topics that are neither scheduled nor dead. Reads the whole outbox. */
  count(topics: readonly string[], signal: AbortSignal): Promise<number>;
}

/** The table of a database. */
export function messageTable(db: SqlDatabase<Dialect> | EventDatabase, runtime: Runtime): MessageTable {
  if (hasStores(db)) {
    const { publish, admin } = storesOf(db);
    return {
      insert: (tx, rows) => publish.insert(publish.transactionOf(tx), rows, false),
      store: (rows, signal) => db.transaction((tx) => publish.insert(tx, rows, false), { signal }),
      count: (topics) => admin.countPending(topics),
    };
  }
  databaseOption('db', db, ...DIALECTS);
  const limits = { ...workLimits(), runtime };
  const insert: MessageTable['insert'] = (tx, rows) =>
    insertMessages(ours(tx as SqlTransaction<Dialect>), rows, false);
  return {
    insert,
    store: (rows, signal) => inboxTransaction(db, { ...limits, signal }, (tx) => insert(tx, rows)),
    async count(topics, signal) {
      const { rows } = await runPlain<{ topic: string | Uint8Array; n: unknown }>(
        boundedDatabase(db, { ...limits, signal }),
        'select topic, count(*) as n from outbox_message group by topic',
      );
      return rows.reduce((sum, { topic, n }) => sum + (topics.includes(textOf(topic)) ? Number(n) : 0), 0);
    },
  };
}
