/** The steps of the barrier, in any database. */
import { CallConflictError, SuspendedError } from '../errors.js';
import { type BarrierVerdict, barrierVerdict, isSuspended, openerOf } from '../core/barrier.js';
import type { Comparison, Stamp } from '../core/call-identity.js';
import { codec, MAX_JSON_BYTES } from '../values.js';
import {
  type BarrierCall,
  branchApart,
  callOption,
  type IdentifiedCall,
  stampOf,
  storedStamp,
} from './barrier-call.js';
import { matchOrWarn } from './doubts.js';

/** The outcome of a guarded try or confirm. */
export interface BarrierResult<T> {
  /** `executed`: the work ran now. `duplicate`: it had run before. */
  readonly outcome: 'executed' | 'duplicate';
  /** The work's result; for a duplicate a copy of that of the first run. */
  readonly result: T;
}

/** The outcome of a guarded call that may be a cancel. */
export interface CancelBarrierResult<T> {
  /** Besides those of {@link BarrierResult}, `empty`: no try has run and none ever will, so the work did not run. */
  readonly outcome: 'executed' | 'duplicate' | 'empty';
  readonly result: T | undefined;
}

/** The row of a call: the operation that inserted it, and its result as text. */
export interface FirstCall {
  readonly reason: string;
  readonly result: string | null;
  /** A `Stamp` as JSON. Rows of earlier releases have none. */
  readonly stamp?: string | null;
}

/** The rows of the barrier, as a transaction `Tx` reaches them. */
export interface BarrierRows<Tx> {
  /** Inserts those rows of the call that are missing, and returns how many. */
  enter(tx: Tx, call: Required<BarrierCall>, stamp: string | null): Promise<number>;
  readFirst(tx: Tx, call: Required<BarrierCall>): Promise<FirstCall | undefined>;
  keep(tx: Tx, call: Required<BarrierCall>, result: string): Promise<unknown>;
  /**
   * Replaces the stamp of the call's row, and restarts the age of its branch: other callers find their rows through it.
   * The stores of earlier releases keep no stamps.
   */
  restamp?(tx: Tx, call: Required<BarrierCall>, stamp: string): Promise<unknown>;
  /** Removes the call's own row. */
  leave(tx: Tx, call: Required<BarrierCall>): Promise<unknown>;
}

/** Runs `work` unless the rows forbid it: see `barrier`. A confirm or an undo can read the result of its try or run. */
export async function guard<Tx, T>(
  rows: BarrierRows<Tx>,
  tx: Tx,
  call: IdentifiedCall,
  work: (openerResult: () => unknown) => T | PromiseLike<T>,
  comparison?: Comparison,
): Promise<CancelBarrierResult<T>> {
  const { gid, branch, op } = call;
  const { key, verdict, opener } = await enterOwnRows(rows, tx, callOption(call), stampOf(call), comparison);
  if (verdict === 'empty') return { outcome: 'empty', result: undefined };
  if (verdict === 'occupied') {
    const first = op === openerOf(op) ? opener : await rows.readFirst(tx, key);
    // The row is missing if somebody deleted it by hand. Treat the call as one that ran.
    if (isSuspended(op, first?.reason ?? op)) throw new SuspendedError(gid, branch);
    return { outcome: 'duplicate', result: resultIn(first) as T };
  }
  try {
    const result = await work(() => resultIn(opener));
    if (result !== undefined)
      await rows.keep(
        tx,
        key,
        codec.stringify(`the result of the ${op} of branch ${branch}`, result, MAX_JSON_BYTES),
      );
    return { outcome: 'executed', result };
  } catch (error) {
    // A caller that catches this and commits all the same must not leave a row that says the work was done.
    await rows.leave(tx, key).catch(() => undefined);
    throw error;
  }
}

/** The rows of a call: their key, what they allow, and the row of the try or run if that was there before. */
interface Entry {
  readonly key: Required<BarrierCall>;
  readonly verdict: BarrierVerdict;
  readonly opener?: FirstCall | undefined;
}

/** Inserts the rows of a call, and makes sure that those which it finds are its own: see `core/call-identity.ts`. */
async function enterOwnRows<Tx>(
  rows: BarrierRows<Tx>,
  tx: Tx,
  key: Required<BarrierCall>,
  stamp: Stamp,
  comparison: Comparison | undefined,
): Promise<Entry> {
  const { op } = key;
  const stored = storedStamp(op, stamp);
  const verdict = barrierVerdict(await rows.enter(tx, key, stored));
  const isFirst = verdict === 'empty' || (verdict === 'execute' && op === openerOf(op));
  // The confirm of a choreography has neither a try nor a stamp, and MySQL would lock the gap of the missing row.
  if (isFirst || (op === 'confirm' && stored === null)) return { key, verdict };

  const openerKey = { ...key, op: openerOf(op) };
  const opener = await rows.readFirst(tx, openerKey);
  const first = JSON.parse(opener?.stamp ?? '{}') as Stamp;
  const match = matchOrWarn(key, stamp, first, comparison);
  if (match === 'same call') return { key, verdict, opener };

  if (verdict === 'execute') await rows.leave(tx, key);
  await rows.restamp?.(tx, openerKey, JSON.stringify({ ...first, contested: true }));
  if (match === 'nothing to undo') return { key, verdict: 'empty' };
  if (match !== 'other caller') throw new CallConflictError(key, match.conflict);
  return enterOwnRows(rows, tx, { ...key, branch: branchApart(key.branch, stamp) }, stamp, comparison);
}

function resultIn(row: FirstCall | undefined): unknown {
  return typeof row?.result === 'string' ? codec.parse(row.result) : undefined;
}
