import { systemRuntime } from '@quorate/runtime';
import { wakeSleepers } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, databaseOption } from '@quorate/sql/internal';
import type { EventDatabase } from '../database/event-database.js';
import { DIALECTS } from '../database/plain-sql.js';
import { sqlPausedTopics } from '../relay/stores/paused-topics.js';
import { sqlRemovals } from '../relay/stores/removal-rows.js';
import { type TopicAdmin, topicAdminOf } from '../relay/stores/topic-operations.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';

/** The topics of a database, for a program without a relay. A relay has its own in `topics`. */
export function topicAdmin(db: SqlDatabase<Dialect> | EventDatabase): TopicAdmin {
  if (hasStores(db)) {
    const { pausedTopics, removals } = storesOf(db).admin;
    return topicAdminOf(pausedTopics, { runtime: systemRuntime, store: removals }, wakeSleepers);
  }
  databaseOption('db', db, ...DIALECTS);
  const bounded = boundedDatabase(db, { statementTimeoutMs: 10_000, idleTimeoutMs: 10_000 });
  return topicAdminOf(
    sqlPausedTopics(bounded),
    { runtime: systemRuntime, store: sqlRemovals(bounded) },
    wakeSleepers,
  );
}
