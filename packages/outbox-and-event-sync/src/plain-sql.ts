import type { Dialect, SqlConnection, SqlResult, SqlTransaction } from '@quorate/sql';

/** Every dialect, for the checks of options. */
export const DIALECTS = ['postgres', 'mysql', 'sqlite'] as const;

/** Milliseconds since the Unix epoch by the clock of the database. */
const NOW: Readonly<Record<Dialect, string>> = {
  postgres: `(date_part('epoch', statement_timestamp()) * 1000)::bigint`,
  // From UTC, so that no session's time zone matters.
  mysql: `(timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000)`,
  sqlite: `cast(unixepoch('subsec') * 1000 as integer)`,
};

/** A time that never comes, exact as a number of JavaScript. */
export const NEVER = Number.MAX_SAFE_INTEGER;

/**
 * Runs a statement that is the same for MySQL, MariaDB and SQLite, but for `{now}` and `{lock}`, which locks the rows that a
 * transaction reads. In SQLite it locks nothing, because only one transaction writes at a time. On PostgreSQL,
 * which takes some of these statements too, the parameters get their numbers.
 */
export function runPlain<Row>(
  connection: SqlConnection<Dialect>,
  text: string,
  values?: readonly unknown[],
): Promise<SqlResult<Row>> {
  const { dialect } = connection;
  let count = 0;
  const own = dialect === 'postgres' ? text.replaceAll('?', () => `$${++count}`) : text;
  return connection.query<Row>(
    own.replaceAll('{now}', NOW[dialect]).replaceAll('{lock}', dialect === 'sqlite' ? '' : 'for update'),
    values,
  );
}

/** Whole numbers as the text of an `in (...)`: a parameter holds one value. */
export function listOf(numbers: readonly number[]): string {
  return numbers.length === 0 ? 'null' : numbers.map((number) => String(Math.trunc(number))).join(', ');
}

/** Text from a binary column of MySQL, which drivers return as bytes. */
export function textOf(value: string | Uint8Array): string {
  return typeof value === 'string' ? value : Buffer.from(value).toString();
}

/** Locks the partitions that `owner` still holds under these fences, and returns them. */
export async function lockHeld(
  tx: SqlTransaction<Dialect>,
  owner: string,
  leases: ReadonlyMap<number, string>,
): Promise<Set<number>> {
  const { rows } = await runPlain<{ partition: number; fence: number | string }>(
    tx,
    `select \`partition\`, fence from outbox_partition
     where \`partition\` in (${listOf([...leases.keys()])}) and owner = ? order by \`partition\` {lock}`,
    [owner],
  );
  return new Set(
    rows.flatMap(({ partition, fence }) => (leases.get(partition) === String(fence) ? [partition] : [])),
  );
}
