import { wakeSleepers } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, databaseOption } from '@quorate/sql/internal';
import type { EventDatabase } from '../database/event-database.js';
import { DIALECTS } from '../database/plain-sql.js';
import { sqlPausedTopics, type TopicAdmin, topicAdminOf } from '../relay/stores/paused-topics.js';
import { hasStores, storesOf } from '../store-contracts/event-stores.js';

/** The topics of a database, for a program without a relay. A relay has its own in `topics`. */
export function topicAdmin(db: SqlDatabase<Dialect> | EventDatabase): TopicAdmin {
  if (hasStores(db)) return topicAdminOf(storesOf(db).admin.pausedTopics, wakeSleepers);
  databaseOption('db', db, ...DIALECTS);
  return topicAdminOf(
    sqlPausedTopics(boundedDatabase(db, { statementTimeoutMs: 10_000, idleTimeoutMs: 10_000 })),
    wakeSleepers,
  );
}
