/** Claims and releases that take one statement, because nobody else wants their keys. */
import type { ClaimRequest } from '@quorate/distributed-lock';
import { coalesce } from '@quorate/runtime/internal';
import { isDataError, type SqlConnection } from '@quorate/sql';
import { type LeaseRead, type LeaseRow, soleHolderParts } from '../core/lease-row.js';
import { sql } from '../sql.gen.js';
import { type Found, readOf, readRow } from './lease-statements.js';
import { keyBytes } from './lock-sql.js';

/** A claim, with the highest fence that this client has seen for its key. */
interface Take {
  readonly request: ClaimRequest;
  readonly leastFence: number;
  /** Once it has aborted, the claim is not sent. */
  readonly signal: AbortSignal;
}

/** The row as it was, and the new one if the lock was granted. */
interface Taken {
  readonly read: LeaseRead;
  readonly taken: LeaseRow | undefined;
}

/** A row as its only holder knows it. */
interface Free {
  readonly key: string;
  readonly row: LeaseRow;
}

/** The shortcuts of one client. */
export interface Shortcuts {
  /** Reads a row, and may grant the lock if nobody holds it and its fence is not below `leastFence`. */
  readonly take: (claim: Take) => Promise<Taken>;
  /** May free a row if it is still as given. Resolves with whether it did. */
  readonly free: (held: Free) => Promise<boolean>;
}

const BATCHES = { maxItems: 256, oneToBlame: isDataError };

/**
 * In PostgreSQL, claims that arrive together share a statement and a commit, and so do releases. These statements skip rows
 * that are locked, whose callers go on alone: one key holds up no other. MySQL cannot tell which rows an update has changed.
 */
export function shortcutsOn(db: SqlConnection): Shortcuts {
  if (db.dialect === 'postgres') {
    return {
      take: coalesce((claims: readonly Take[]) => takeAll(db, claims), BATCHES),
      free: coalesce((rows: readonly Free[]) => freeAll(db, rows), BATCHES),
    };
  }
  return {
    take: async ({ request }) => ({ read: await readRow(db, request.key), taken: undefined }),
    async free({ key, row }) {
      // MySQL reserves the word, except after a dot.
      const text = `update quorate_lock set fence = fence + 1, state = '', changed_at = utc_timestamp(6) where quorate_lock.key = ? and fence = ? and state = ?`;
      return (await db.query(text, [keyBytes(key), row.fence, row.state])).rowCount > 0;
    },
  };
}

async function takeAll(db: SqlConnection, claims: readonly Take[]): Promise<Taken[]> {
  const parts = claims.map(({ request }) => soleHolderParts(request));
  const { rows } = await db.query<Found & { taken: string | null }>(sql['lease-take.postgres'], [
    claims.map(({ request }) => hexOf(request.key)),
    // No fence is high enough for a caller that has given up.
    claims.map(({ leastFence, signal }) => (signal.aborted ? Number.MAX_SAFE_INTEGER : leastFence)),
    parts.map(([start]) => start),
    claims.map(({ request }) => Math.ceil(request.leaseMs)),
    parts.map(([, end]) => end),
  ]);
  return claims.map((_, at) => {
    const read = readOf(rows[at]);
    const state = rows[at]?.taken ?? undefined;
    const fence = Math.max(read.row?.fence ?? 0, read.floor) + 1;
    return { read, taken: state === undefined ? undefined : { fence, state } };
  });
}

async function freeAll(db: SqlConnection, held: readonly Free[]): Promise<boolean[]> {
  const { rows } = await db.query<{ n: unknown }>(sql['lease-free.postgres'], [
    held.map(({ key }) => hexOf(key)),
    held.map(({ row }) => row.fence),
    held.map(({ row }) => row.state),
  ]);
  const freed = new Set(rows.map(({ n }) => Number(n)));
  return held.map((_, at) => freed.has(at + 1));
}

function hexOf(key: string): string {
  return keyBytes(key).toString('hex');
}
