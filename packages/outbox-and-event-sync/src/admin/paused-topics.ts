/** Pausing single topics in all relays of a database. */
import { identifierOption } from '@quorate/runtime';
import { type Dialect, isUndefinedTable, type SqlDatabase } from '@quorate/sql';
import { boundedDatabase, databaseOption, upsert } from '@quorate/sql/internal';
import { OutboxNotMigratedError } from '../errors.js';
import { DIALECTS, runPlain, textOf } from '../plain-sql.js';

/** Pauses and resumes topics in all processes. A relay notices a change with its next heartbeat, after a third of `leaseMs` at most. */
export interface TopicAdmin {
  /** Starts no further handler of a topic, also after a restart. Its messages wait in order, and publishing goes on. Idempotent. */
  pause(topic: string): Promise<void>;
  /** Goes on with the messages that wait. Idempotent. */
  resume(topic: string): Promise<void>;
  /** The topics that are paused, sorted. */
  paused(): Promise<string[]>;
}

/** The topics of a database, for a program without a relay. A relay has its own in `topics`. */
export function topicAdmin(db: SqlDatabase<Dialect>): TopicAdmin {
  databaseOption('db', db, ...DIALECTS);
  return topicAdminOf(boundedDatabase(db, { statementTimeoutMs: 10_000, idleTimeoutMs: 10_000 }));
}

/** The operations on a database with deadlines. `changed` runs after each change. */
export function topicAdminOf(
  db: SqlDatabase<Dialect>,
  changed?: (topic: string, isPaused: boolean) => void,
): TopicAdmin {
  return {
    async pause(topic) {
      const row = [identifierOption('topic', topic)];
      const table = { table: 'outbox_paused_topic', key: ['topic'], others: [] } as const;
      await db.transaction((tx) => upsert(tx, table, 'keep', [row])).catch(explain);
      changed?.(topic, true);
    },
    async resume(topic) {
      const row = [identifierOption('topic', topic)];
      await db
        .transaction((tx) => runPlain(tx, 'delete from outbox_paused_topic where topic = ?', row))
        .catch(explain);
      changed?.(topic, false);
    },
    async paused() {
      const text = 'select topic from outbox_paused_topic';
      const { rows } = await runPlain<{ topic: string | Uint8Array }>(db, text).catch(explain);
      return rows.map(({ topic }) => textOf(topic)).sort();
    },
  };
}

function explain(cause: unknown): never {
  if (!isUndefinedTable(cause)) throw cause;
  throw new OutboxNotMigratedError('the table of paused topics is missing (migration 13 of the outbox)', {
    cause,
  });
}
