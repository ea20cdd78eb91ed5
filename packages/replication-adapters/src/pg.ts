/**
 * PostgreSQL's own replication.
 *
 * @packageDocumentation
 */
export {
  type Following,
  followPostgres,
  type FollowPostgresOptions,
  type PostgresTarget,
} from './postgres/follow-postgres.js';
export {
  readYourWrites,
  type ReadYourWrites,
  type ReadYourWritesOptions,
} from './postgres/read-your-writes.js';
