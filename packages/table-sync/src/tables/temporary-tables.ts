/** Temporary tables in MySQL, under the settings that managed services and old schemas have. */
import type { SqlConnection } from '@quorate/sql';
import { verb } from './statements.js';

/** A server may require a primary key of every table, also of a temporary one. */
const ROW_NUMBER = '`sync row number` bigint auto_increment primary key';

/**
 * Creates a temporary table from a query, of which `select` is the part after that word. Without a `primaryKey`, the table gets a
 * further column as one.
 */
export async function createInMysql(
  tx: SqlConnection,
  path: string,
  select: string,
  { primaryKey, index }: { readonly primaryKey?: string; readonly index?: string } = {},
): Promise<void> {
  const definitions = [
    primaryKey === undefined ? ROW_NUMBER : `primary key (${primaryKey})`,
    ...(index === undefined ? [] : [`index (${index})`]),
  ];
  // A rollback leaves the table on the pool's connection.
  await tx.query(`drop temporary table if exists ${path}`);
  // The columns bring their defaults, and the connection's own mode may refuse a date of zeros.
  await tx.query(
    `${verb('mysql', `create temporary table ${path} (${definitions.join(', ')}) select`)} ${select}`,
  );
}
