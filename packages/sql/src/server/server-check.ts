/** The settings of a server under which relays, sagas and jobs cannot run. */
import type { Dialect, SqlDatabase } from '../contract.js';
import { SqlError } from '../errors.js';

const LOGS_STATEMENTS = `select 1 as found from dual where @@log_bin and @@sql_log_bin and @@binlog_format = 'STATEMENT'`;
const IS_READ_ONLY = {
  postgres: `select 1 as found where current_setting('transaction_read_only') = 'on'`,
  mysql: 'select 1 as found from dual where @@read_only or @@innodb_read_only',
};

/** Throws `SERVER_UNSUITABLE` for a setting that has to change, and with `writes` `SERVER_READ_ONLY` for a standby. */
export async function checkServer(
  db: SqlDatabase<Dialect>,
  { writes }: { readonly writes: boolean },
): Promise<void> {
  const { dialect } = db;
  if (dialect === 'mysql' && (await db.query(LOGS_STATEMENTS)).rows.length > 0)
    throw new SqlError(
      'SERVER_UNSUITABLE',
      'binlog_format is STATEMENT, with which InnoDB refuses all writes under READ COMMITTED; set it to ROW or MIXED',
    );
  if (!writes || dialect === 'sqlite') return;
  // A session that fails ends its connection, so the next attempt follows the address to the new primary.
  await db.session(async (connection) => {
    if ((await connection.query(IS_READ_ONLY[dialect])).rows.length > 0)
      throw new SqlError(
        'SERVER_READ_ONLY',
        'the server takes no writes; promote it, or connect to the primary',
      );
  });
}
