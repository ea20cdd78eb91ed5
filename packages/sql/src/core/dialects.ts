import type { Dialect } from '../contract.js';

/** Every dialect, for the checks of options. */
export const DIALECTS: readonly Dialect[] = ['postgres', 'mysql', 'sqlite'];

/** An expression for the milliseconds since the Unix epoch, by the clock of the database. */
export const NOW_MS: Readonly<Record<Dialect, string>> = {
  postgres: `(date_part('epoch', statement_timestamp()) * 1000)::bigint`,
  // From UTC, so that no session's time zone matters.
  mysql: `(timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000)`,
  sqlite: `cast(unixepoch('subsec') * 1000 as integer)`,
};

/** Gives a statement with `?` the placeholders of its dialect. For our own statements: every `?` counts as one. */
export function withPlaceholders(dialect: Dialect, text: string): string {
  let count = 0;
  return dialect === 'postgres' ? text.replaceAll('?', () => `$${String(++count)}`) : text;
}

/** Text from a binary column of MySQL, which drivers return as bytes. */
export function textOf(value: string | Uint8Array): string {
  return typeof value === 'string' ? value : Buffer.from(value).toString();
}

/**
 * An expression for the name of the server's history. In PostgreSQL it also changes with a restart. In MySQL and MariaDB it
 * differs between a primary and its replicas, or they could not replicate.
 */
export const HISTORY_SQL: Readonly<Record<Dialect, string>> = {
  postgres: 'extract(epoch from pg_postmaster_start_time())::text',
  mysql: '@@global.server_id',
  sqlite: '0',
};
