import { QuorateError } from '@quorate/runtime';
import type { ClaimRequest, LockMode } from '../contract.js';
import { type HandOver, LockTable, type TableClaim } from './lock-table.js';

/** A row of the table of leases, as it was read; `undefined` where there is none yet. */
export interface LeaseRow {
  /** Higher than all fences of the key, and different after every write: writes are conditional on it. */
  readonly fence: number;
  readonly state: string;
}

/** A row together with the floor of fences and the server's time. */
export interface LeaseRead {
  readonly row: LeaseRow | undefined;
  /** New fences are above this. It covers rows that were removed, and those that a restore took back. */
  readonly floor: number;
  /** By the clock of the server. */
  readonly nowMs: number;
  /** The timeline of PostgreSQL to which these fences belong. A write takes effect only on it. */
  readonly timeline?: number | undefined;
}

/** The outcome of operations on a row. */
export interface LeaseRound<T> {
  readonly results: readonly T[];
  /** The row to write, if it changed. */
  readonly write: LeaseRow | undefined;
  /** Waiting claims that were granted, and where each listens. */
  readonly told: readonly (HandOver & { readonly channel: string })[];
  /** The time at which something in the row expires, if nothing happens before. */
  readonly nextExpiryMs: number | undefined;
}

/** One operation on the claims of a key, by the clock of the server. */
export type LeaseOperation<T> = (table: LockTable, nowMs: number) => T;

/** The first part of a stored state. Another one is from a later version of this package. */
const VERSION = 1;
const MODES: readonly LockMode[] = ['exclusive', 'shared', 'permits'];

/** A claim as it is stored: owner, mode, permits, total, lease, end, fence, upgrading, channel. */
type Stored = readonly [string, number, number, number, number, number, number, 0 | 1, string];

/**
 * Runs operations on a row as one. Pure: the caller writes the row on condition that its fence is still the same. So
 * the row changes as if the operations had run alone, even if a client is frozen or slow in between.
 *
 * `channel` tells where an owner listens.
 */
export function runOnLease<T>(
  key: string,
  { row, floor, nowMs }: LeaseRead,
  operations: readonly LeaseOperation<T>[],
  channel: (owner: string) => string | undefined,
): LeaseRound<T> {
  const table = new LockTable();
  const before = Math.max(row?.fence ?? 0, floor);
  const { holders, queue, channels } = decode(key, row?.state ?? '');
  table.load(key, { holders, queue }, before);
  const results = operations.map((operation) => operation(table, nowMs));
  const told = table.takeHandOvers().flatMap((handOver) => {
    const listens = channels.get(handOver.owner);
    return listens === undefined ? [] : [{ ...handOver, channel: listens }];
  });
  const after = table.dump(key);
  const where = ({ owner }: TableClaim): string => channel(owner) ?? channels.get(owner) ?? '';
  const storedMs = new Map(queue.map(({ owner, expiresAtMs }) => [owner, expiresAtMs]));
  // A claim that polls needs no write until a third of its lease is used up. A claim that is notified does: a grant must
  // last for a whole lease from when it last asked.
  const places = after.queue.map((claim) => {
    const beforeMs = storedMs.get(claim.owner) ?? 0;
    const isFresh = where(claim) === '' && claim.expiresAtMs - beforeMs < claim.leaseMs / 3;
    return isFresh ? { ...claim, expiresAtMs: beforeMs } : claim;
  });
  const state = encode(after.holders, places, where);
  const ends = [...after.holders, ...places].map(({ expiresAtMs }) => expiresAtMs);
  const nextExpiryMs = ends.length === 0 ? undefined : Math.min(...ends);
  const fence = Math.max(table.fence, before + 1);
  const same = state === (row?.state ?? '');
  return { results, write: same ? undefined : { fence, state }, told, nextExpiryMs };
}

/** The state of a row that one claim has to itself: the text before and after `<end of the lease>,<fence>`. */
export function soleHolderParts(request: ClaimRequest): readonly [start: string, end: string] {
  const { owner, mode, permits, total, leaseMs } = request;
  const state = encode(
    [{ owner, mode, permits, total, leaseMs, expiresAtMs: 1, fence: 1, upgrading: false }],
    [],
    () => '',
  );
  const at = state.lastIndexOf('1,1');
  return [state.slice(0, at), state.slice(at + '1,1'.length)];
}

/** The holder of a row that has no other claim. */
export function soleHolderOf(key: string, state: string): TableClaim | undefined {
  const { holders, queue } = decode(key, state);
  return holders.length === 1 && queue.length === 0 ? holders[0] : undefined;
}

/** The owners that have what they asked for, and those that wait, in the order of their turns. */
export function ownersOf(key: string, state: string): { holders: string[]; waiting: string[] } {
  const { holders, queue } = decode(key, state);
  const owners = (claims: readonly TableClaim[]): string[] => claims.map(({ owner }) => owner);
  return {
    holders: owners(holders.filter(({ upgrading }) => !upgrading)),
    waiting: owners([...holders.filter(({ upgrading }) => upgrading), ...queue]),
  };
}

function encode(
  holders: readonly TableClaim[],
  queue: readonly TableClaim[],
  channel: (claim: TableClaim) => string,
): string {
  if (holders.length + queue.length === 0) return '';
  const stored = (claim: TableClaim): Stored => [
    claim.owner,
    MODES.indexOf(claim.mode),
    claim.permits,
    claim.total,
    claim.leaseMs,
    claim.expiresAtMs,
    claim.fence,
    claim.upgrading ? 1 : 0,
    // A holder that does not wait for an upgrade needs no notification.
    claim.fence === 0 || claim.upgrading ? channel(claim) : '',
  ];
  // ASCII only, whatever the encoding of the database.
  return JSON.stringify([VERSION, holders.map(stored), queue.map(stored)]).replaceAll(
    /[\u0080-\uffff]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function decode(
  key: string,
  state: string,
): {
  readonly holders: readonly TableClaim[];
  readonly queue: readonly TableClaim[];
  readonly channels: ReadonlyMap<string, string>;
} {
  const channels = new Map<string, string>();
  if (state === '') return { holders: [], queue: [], channels };
  const claim = (value: unknown): TableClaim => {
    if (!isStored(value)) throw unreadable(key, state);
    const [owner, mode, permits, total, leaseMs, expiresAtMs, fence, upgrading, channel] = value;
    if (channel !== '') channels.set(owner, channel);
    return {
      owner,
      mode: MODES[mode] ?? 'exclusive',
      permits,
      total,
      leaseMs,
      expiresAtMs,
      fence,
      upgrading: upgrading === 1,
    };
  };
  const [version, holders, queue] = parse(key, state);
  if (version !== VERSION || !Array.isArray(holders) || !Array.isArray(queue)) throw unreadable(key, state);
  return { holders: holders.map(claim), queue: queue.map(claim), channels };
}

function parse(key: string, state: string): readonly unknown[] {
  try {
    const value: unknown = JSON.parse(state);
    if (Array.isArray(value)) return value;
  } catch {
    // Reported below.
  }
  throw unreadable(key, state);
}

function isStored(value: unknown): value is Stored {
  if (!Array.isArray(value) || value.length !== 9) return false;
  const [owner, mode, ...rest] = value as unknown[];
  return (
    typeof owner === 'string' &&
    typeof rest.at(-1) === 'string' &&
    MODES[mode as number] !== undefined &&
    rest.slice(0, -1).every((number) => Number.isFinite(number) && Number(number) >= 0)
  );
}

function unreadable(key: string, state: string): QuorateError {
  const shown = JSON.stringify(state.slice(0, 200));
  return new QuorateError(
    'LOCK_STATE_UNREADABLE',
    `the row of ${JSON.stringify(key)} in quorate_lock has the state ${shown}, which this version does not know`,
  );
}
