/** Pausing single topics in all relays of a database. */
import { identifierOption } from '@quorate/runtime';
import { type Dialect, isUndefinedTable, type SqlDatabase } from '@quorate/sql';
import { upsert } from '@quorate/sql/internal';
import { OutboxNotMigratedError } from '../../errors.js';
import { runPlain, textOf } from '../../database/plain-sql.js';
import type { PausedTopicStore } from '../../store-contracts/admin-store.js';

/** Pauses and resumes topics in all processes. A relay notices a change with its next heartbeat, after a third of `leaseMs` at most. */
export interface TopicAdmin {
  /** Starts no further handler of a topic, also after a restart. Its messages wait in order, and publishing goes on. Idempotent. */
  pause(topic: string): Promise<void>;
  /** Goes on with the messages that wait. Idempotent. */
  resume(topic: string): Promise<void>;
  /** The topics that are paused, sorted. */
  paused(): Promise<string[]>;
}

/** The operations on a store. `changed` runs after each change. */
export function topicAdminOf(
  store: PausedTopicStore,
  changed?: (topic: string, isPaused: boolean) => void,
): TopicAdmin {
  const set = async (topic: string, isPaused: boolean): Promise<void> => {
    await store.set(identifierOption('topic', topic), isPaused);
    changed?.(topic, isPaused);
  };
  return {
    pause: (topic) => set(topic, true),
    resume: (topic) => set(topic, false),
    paused: async () => (await store.list()).sort(),
  };
}

/** The paused topics of a database with deadlines. */
export function sqlPausedTopics(db: SqlDatabase<Dialect>): PausedTopicStore {
  const table = { table: 'outbox_paused_topic', key: ['topic'], others: [] } as const;
  return {
    set: (topic, isPaused) =>
      db
        .transaction(async (tx) => {
          if (isPaused) await upsert(tx, table, 'keep', [[topic]]);
          else await runPlain(tx, 'delete from outbox_paused_topic where topic = ?', [topic]);
        })
        .catch(explain),
    async list() {
      const text = 'select topic from outbox_paused_topic';
      const { rows } = await runPlain<{ topic: string | Uint8Array }>(db, text).catch(explain);
      return rows.map(({ topic }) => textOf(topic));
    },
  };
}

function explain(cause: unknown): never {
  if (!isUndefinedTable(cause)) throw cause;
  throw new OutboxNotMigratedError('the table of paused topics is missing (migration 13 of the outbox)', {
    cause,
  });
}
