/** `sync --end` for a source in MySQL or MariaDB, which keeps nothing for a copy. */
import { OutboxError } from '@quorate/table-sync';
import { describeError, errorCode, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { readPosition } from '../mysql/position.js';
import { leadName, Session } from '../mysql/session.js';
import { deletePosition } from './follow.js';
import { type CopyNames, storedPosition } from './prepare.js';

const TIMEOUT_MS = 10_000;
/** No server answers, or it no longer has the database. A server that turns the user away may still have a follower. */
const GONE =
  /^(?:ECONN|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH|ETIMEDOUT|PROTOCOL_CONNECTION_LOST|DEADLINE_EXCEEDED|ER_BAD_DB_ERROR)/;

/** Deletes the position of a copy, while it holds the lock of the copy's name if the source is still there. The rows stay. */
export async function endMysqlCopy(
  connect: () => unknown,
  copy: SqlDatabase,
  { name }: CopyNames,
): Promise<Record<string, unknown>> {
  const followed = databaseOf(await storedPosition(copy, name));
  using session = new Session({ connect, runtime: systemRuntime, timeoutMs: TIMEOUT_MS }, undefined);
  let unreached = {};
  try {
    const connection = await session.connect();
    const [[database] = []] = await connection.query('select database()');
    await session.lead(connection, leadName(followed ?? database ?? '', name), () => {
      throw new OutboxError(
        'COPY_IN_USE',
        `a process follows the source under the name ${name}; stop the copy first`,
      );
    });
  } catch (error) {
    if (!GONE.test(errorCode(error) ?? '')) throw error;
    unreached = { source: `not reached (${describeError(error)})` };
  }
  return { ...unreached, position: await deletePosition(copy, name) };
}

/** The database that a position belongs to, unless it is of another kind of source. */
function databaseOf(position: string | undefined): string | undefined {
  try {
    return position === undefined ? undefined : readPosition(position).database;
  } catch (error) {
    if (errorCode(error) === 'SOURCE_CHANGED') return undefined;
    throw error;
  }
}
