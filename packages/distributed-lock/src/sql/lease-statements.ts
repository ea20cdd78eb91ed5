/** The statements of lease rows. */
import type { ClaimRequest } from '@quorate/distributed-lock';
import { InvalidOptionError, numberOption } from '@quorate/runtime';
import { type SqlConnection, toSafeInteger } from '@quorate/sql';
import { withPlaceholders } from '@quorate/sql/internal';
import { type LeaseRead, type LeaseRound, type LeaseRow, soleHolderParts } from '../core/lease-row.js';
import { sql } from '../sql.gen.js';
import { keyBytes } from './lock-sql.js';

type Found = Record<'fence' | 'state' | 'floor' | 'now_ms', unknown>;

/** Reads the row of a key, the floor of fences and the server's time. */
export async function readRow(db: SqlConnection, key: string): Promise<LeaseRead> {
  const { rows } = await db.query<Found>(sql[`lease-read.${db.dialect}`], [keyBytes(key)]);
  return readOf(rows[0]);
}

/**
 * Reads like {@link readRow}, and in the same statement grants the lock if nobody holds it and its fence is not below
 * `leastFence`. `taken` is then the new row. Only PostgreSQL can do both at once.
 */
export async function takeIfFree(
  db: SqlConnection,
  request: ClaimRequest,
  leastFence: number,
): Promise<{ readonly read: LeaseRead; readonly taken: LeaseRow | undefined }> {
  const [start, end] = soleHolderParts(request);
  const values = [keyBytes(request.key), leastFence, start, Math.ceil(request.leaseMs), end];
  const { rows } = await db.query<Found & { taken: string | null }>(sql['lease-take.postgres'], values);
  const read = readOf(rows[0]);
  const state = rows[0]?.taken ?? undefined;
  const fence = Math.max(read.row?.fence ?? 0, read.floor) + 1;
  return { read, taken: state === undefined ? undefined : { fence, state } };
}

/** Frees a row if it is still as given. Resolves with whether it was. */
export async function freeIfUnchanged(db: SqlConnection, key: string, row: LeaseRow): Promise<boolean> {
  const now = db.dialect === 'postgres' ? 'clock_timestamp()' : 'utc_timestamp(6)';
  // MySQL reserves the word, except after a dot.
  const text = `update quorate_lock set fence = fence + 1, state = '', changed_at = ${now} where quorate_lock.key = ? and fence = ? and state = ?`;
  const { rowCount } = await db.query(withPlaceholders(db.dialect, text), [
    keyBytes(key),
    row.fence,
    row.state,
  ]);
  return rowCount > 0;
}

function readOf(found: Found | undefined): LeaseRead {
  if (found === undefined)
    throw new InvalidOptionError(
      'quorate_lock_floor',
      undefined,
      'a table with the row that the migration put into it',
    );
  const { fence, state, floor, now_ms: nowMs } = found;
  return {
    row: fence === null ? undefined : { fence: toSafeInteger(fence), state: String(state) },
    floor: toSafeInteger(floor),
    nowMs: numberOption('the time of the server', Number(nowMs), { min: 0 }),
  };
}

/** Writes the outcome of a round, unless the row has changed since it was read. Resolves with whether it did. */
export async function writeRow(
  db: SqlConnection,
  key: string,
  { row, floor }: LeaseRead,
  { write, told }: LeaseRound<unknown>,
): Promise<boolean> {
  if (write === undefined) return true;
  const { fence, state } = write;
  const bytes = keyBytes(key);
  const before = row?.fence ?? floor;
  const postgres = db.dialect === 'postgres';
  if (row === undefined) {
    const values = postgres ? [bytes, before, fence, state] : [bytes, fence, state, before];
    return (await db.query(sql[`lease-insert.${db.dialect}`], values)).rowCount > 0;
  }
  if (postgres && told.length > 0) {
    const payloads = told.map(({ owner, grant }) => JSON.stringify([key, owner, grant.fence, grant.validMs]));
    const channels = told.map(({ channel }) => channel);
    const values = [bytes, before, fence, state, channels, payloads];
    return (await db.query(sql['lease-tell.postgres'], values)).rowCount > 0;
  }
  const values = postgres ? [bytes, before, fence, state] : [fence, state, bytes, before];
  return (await db.query(sql[`lease-write.${db.dialect}`], values)).rowCount > 0;
}
