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
} from './follow-postgres.js';
export { readYourWrites, type ReadYourWrites, type ReadYourWritesOptions } from './read-your-writes.js';
