/**
 * "It is already there" needs the durability of "I wrote it".
 *
 * A commit that waits for a synchronous standby becomes visible when it is cancelled or the server restarts, although the standby
 * lacks it. A repeat finds its row, writes nothing, and so waits for nobody.
 */
import type { Dialect, SqlConnection } from '../contract.js';

const HAS_STANDBYS = `select 1 as found where current_setting('synchronous_standby_names', true) <> ''`;
/** An empty record in the log. It locks nothing, and needs no right on any table. */
const WRITE = `select pg_logical_emit_message(true, 'quorate.sync', ''::text)::text as written`;

/**
 * Waits until the synchronous standbys of PostgreSQL have all that is visible now. In a transaction, its commit waits instead.
 * Call it before you answer that something was stored earlier.
 */
export async function awaitStandbys(connection: SqlConnection<Dialect>): Promise<void> {
  if (connection.dialect !== 'postgres') return;
  if ((await connection.query(HAS_STANDBYS)).rows.length > 0) await connection.query(WRITE);
}
