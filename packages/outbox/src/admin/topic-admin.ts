import { systemRuntime } from '@quorate/runtime';
import { wakeSleepers } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import type { EventDatabase } from '../database/event-database.js';
import { type TopicAdmin, topicAdminOf } from '../relay/stores/topic-operations.js';
import { storesOf } from '../stores/stores-of.js';

/** The topics of a database, for a program without a relay. A relay has its own in `topics`. */
export function topicAdmin(db: SqlDatabase<Dialect> | EventDatabase): TopicAdmin {
  const { pausedTopics, removals } = storesOf(db).topics();
  return topicAdminOf(pausedTopics, { runtime: systemRuntime, store: removals }, wakeSleepers);
}
