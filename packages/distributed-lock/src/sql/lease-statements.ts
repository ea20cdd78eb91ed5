/** The statements of lease rows. */
import { numberOption } from '@quorate/runtime';
import { type Dialect, type SqlConnection, toSafeInteger } from '@quorate/sql';
import { emptiedTableMessage } from '@quorate/sql/internal';
import type { LeaseRead, LeaseRound } from '../core/lease-row.js';
import { LockBackendError } from '../errors.js';
import { sql } from '../sql.gen.js';
import { onTimeline, type TimelineColumns, timelineOf, type TimelineReader } from './lease-timeline.js';
import { keyBytes } from './lock-sql.js';

/** The columns of a read. */
export type Found = Record<'fence' | 'state' | 'floor' | 'now_ms', unknown> & TimelineColumns;

/** Reads the row of a key, the floor of fences and the server's time. */
export async function readRow(db: SqlConnection<Dialect>, key: string): Promise<LeaseRead> {
  const { rows } = await db.query<Found>(sql[`lease-read.${db.dialect}`], [keyBytes(key)]);
  return readOf(rows[0]);
}

/** The same in PostgreSQL, with a floor that covers every failover. */
export async function readRowOnTimeline(
  reader: TimelineReader,
  purpose: 'claim' | 'read',
  key: string,
): Promise<LeaseRead> {
  const select = `select * from timeline, (${sql['lease-read.postgres']}) as lease`;
  const [found] = await reader.read<Found>(purpose, select, [keyBytes(key)]);
  return readOf(found);
}

/** Throws if the floor's row is missing. */
export function readOf(found: Found | undefined): LeaseRead {
  if (found === undefined) throw new LockBackendError(undefined, emptiedTableMessage('quorate_lock_floor'));
  const { fence, state, floor, now_ms: nowMs } = found;
  return {
    row: fence === null ? undefined : { fence: toSafeInteger(fence), state: String(state) },
    floor: toSafeInteger(floor),
    nowMs: numberOption('the time of the server', Number(nowMs), { min: 0 }),
    timeline: timelineOf(found),
  };
}

/** Writes the outcome of a round, unless the row has changed since it was read. Resolves with whether it did. */
export async function writeRow(
  db: SqlConnection<Dialect>,
  key: string,
  { row, floor, timeline }: LeaseRead,
  { write, told }: LeaseRound<unknown>,
): Promise<boolean> {
  if (write === undefined) return true;
  const { fence, state } = write;
  const bytes = keyBytes(key);
  const before = row?.fence ?? floor;
  const postgres = db.dialect === 'postgres';
  const changes = async (text: string, values: readonly unknown[]): Promise<boolean> =>
    (await db.query(onTimeline(text, timeline), values)).rowCount > 0;
  if (row === undefined) {
    const values = postgres ? [bytes, before, fence, state] : [bytes, fence, state, before];
    return changes(sql[`lease-insert.${db.dialect}`], values);
  }
  // A fail-over can take back the release that freed a row, and another write can then give the row the same fence.
  const wasFree = row.state === '';
  if (postgres && told.length > 0) {
    const payloads = told.map(({ owner, grant }) => JSON.stringify([key, owner, grant.fence, grant.validMs]));
    const channels = told.map(({ channel }) => channel);
    const values = [bytes, before, fence, state, wasFree, channels, payloads];
    return changes(sql['lease-tell.postgres'], values);
  }
  const values = postgres ? [bytes, before, fence, state, wasFree] : [fence, state, bytes, before];
  return changes(sql[`lease-write.${db.dialect}`], values);
}
