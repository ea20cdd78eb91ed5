/**
 * Bounds the prepared statements that a connection keeps. A server allows 16,382 over all its clients, while `mysql2` keeps up
 * to 16,000 on each connection.
 */

/** With the server's default of 151 connections, this leaves two fifths of its limit to other applications. */
const KEPT_STATEMENTS = 64;

/** One statement. Rows come as objects, whatever the pool was told. */
export interface Statement {
  readonly sql: string;
  readonly rowsAsArray: false;
  readonly nestTables: false;
}

/** Receives the outcome of a statement. */
export type Done = (error: unknown, result: unknown) => void;

/** A connection with callbacks: that of `mysql2/promise` has one inside. */
export interface MysqlCallbackQueryable {
  query(statement: Statement, done: Done): unknown;
  execute(statement: Statement, values: never[], done: Done): unknown;
  unprepare?(statement: Statement): unknown;
}

/** The statements of each connection by their text, the least recently used first. */
const prepared = new WeakMap<MysqlCallbackQueryable, Map<string, Statement>>();

/** Runs a prepared statement, and closes the least recently used ones to make room. Closing costs no round trip. */
export function executePrepared(
  connection: MysqlCallbackQueryable,
  statement: Statement,
  values: never[],
  done: Done,
): void {
  const kept = prepared.getOrInsertComputed(connection, () => new Map());
  kept.delete(statement.sql);
  for (const oldest of kept.values()) {
    if (kept.size < KEPT_STATEMENTS) break;
    kept.delete(oldest.sql);
    close(connection, oldest);
  }
  connection.execute(statement, values, (error, result) => {
    // Not earlier, because the driver cannot close a statement that still waits in its queue.
    kept.set(statement.sql, statement);
    done(error, result);
  });
}

function close(connection: MysqlCallbackQueryable, statement: Statement): void {
  try {
    connection.unprepare?.(statement);
  } catch {
    // The connection has ended, and its statements with it. The statement that follows reports that.
  }
}
