/** The steps of the barrier, in any database. */
import { CallConflictError, SuspendedError } from '../errors.js';
import {
  type BarrierVerdict,
  barrierVerdict,
  isSuspended,
  isUndo,
  openerOf,
  operationsOf,
} from '../core/barrier.js';
import { isOfPrunedSaga, undoneBy } from '../core/call-identity.js';
import { areDifferent, type Row, type Stamp } from '../core/call.js';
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
import { conflictError } from './error-kinds.js';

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
  /** The time at which it was written, in the participant's clock. */
  readonly writtenMs?: number | undefined;
}

/** The rows of the barrier, as a transaction `Tx` reaches them. */
export interface BarrierRows<Tx> {
  /** Inserts those rows of the call that are missing, and returns how many. */
  enter(tx: Tx, call: Required<BarrierCall>, stamp: string | null): Promise<number>;
  /** Reads a row. No other transaction may change that row until this one has ended. */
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

/** The terms on which a participant uses the barrier. */
export interface GuardTerms {
  /** The name of the contract that it serves. */
  readonly contract?: string;
  /** Whether a try or run must have the input of the first one. */
  readonly refusesOtherInput?: boolean;
  /** Whether a kept result is a refusal. That is given again after the undo, unlike a success. */
  readonly isRefusal?: (result: unknown) => boolean;
}

/** Runs `work` unless the rows forbid it: see `barrier`. A confirm or an undo can read the result of its try or run. */
export async function guard<Tx, T>(
  rows: BarrierRows<Tx>,
  tx: Tx,
  call: IdentifiedCall,
  work: (openerResult: () => unknown) => T | PromiseLike<T>,
  terms: GuardTerms = {},
): Promise<CancelBarrierResult<T>> {
  const { gid, branch, op } = call;
  const stamp = stampOf(call, terms.contract);
  const { key, verdict, opener, own } = await enterOwnRows(rows, tx, callOption(call), stamp);
  if (verdict === 'empty') return { outcome: 'empty', result: undefined };
  if (verdict === 'occupied') {
    // The row is missing if somebody deleted it by hand. Treat the call as one that ran.
    if (isSuspended(op, own?.reason ?? op)) throw new SuspendedError(gid, branch);
    if (terms.refusesOtherInput === true && areDifferent(stamp.input, rowOf(own).input))
      throw new CallConflictError(key, 'a call with another input came first; choose another id');
    const result = resultIn(own);
    if (terms.isRefusal?.(result) !== true && (await isUndone(rows, tx, key, stamp)))
      throw new SuspendedError(gid, branch);
    return { outcome: 'duplicate', result: result as T };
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

/** The rows of a call: their key, what they allow, and those that were there before: of the try or run, and its own. */
interface Entry {
  readonly key: Required<BarrierCall>;
  readonly verdict: BarrierVerdict;
  readonly opener?: FirstCall | undefined;
  readonly own?: FirstCall | undefined;
}

/**
 * Inserts the rows of a call, and makes sure that those which it finds are its own: see `core/call-identity.ts`. A row can vanish
 * between the insert and the read, when a new incarnation replaces it. The call then enters once more.
 */
async function enterOwnRows<Tx>(
  rows: BarrierRows<Tx>,
  tx: Tx,
  key: Required<BarrierCall>,
  stamp: Stamp,
  mayRepeat = true,
): Promise<Entry> {
  const { op } = key;
  const stored = storedStamp(op, stamp);
  const verdict = barrierVerdict(await rows.enter(tx, key, stored));
  if (verdict === 'empty' || (verdict === 'execute' && op === openerOf(op))) return { key, verdict };
  // The confirm of a choreography has neither a try nor a stamp, and MySQL would lock the gap of the missing row.
  if (op === 'confirm' && stored === null)
    return { key, verdict, own: verdict === 'occupied' ? await rows.readFirst(tx, key) : undefined };

  const openerKey = { ...key, op: openerOf(op) };
  const opener = await rows.readFirst(tx, openerKey);
  const match = matchOrWarn(key, stamp, rowOf(opener));
  if (match === 'new incarnation') {
    if (!mayRepeat)
      throw new CallConflictError(key, 'the rows of a pruned saga with its id cannot be deleted');
    for (const one of operationsOf(op)) await rows.leave(tx, { ...key, op: one });
    return enterOwnRows(rows, tx, key, stamp, false);
  }

  if (match === 'same call' && verdict === 'execute') {
    // Pruning has taken the row of a try, and left that of its cancel.
    if (isUndo(op) && opener?.reason === op) return { key, verdict: 'empty' };
    if (opener !== undefined || !mayRepeat) return { key, verdict, opener };
    await rows.leave(tx, key);
    return enterOwnRows(rows, tx, key, stamp, false);
  }
  if (match === 'same call') {
    const own = op === openerKey.op ? opener : await rows.readFirst(tx, key);
    const isLeftOver = isOfPrunedSaga(rowOf(own), stamp);
    if (!mayRepeat || (own !== undefined && !isLeftOver)) return { key, verdict, opener, own };
    if (isLeftOver) await rows.leave(tx, key);
    return enterOwnRows(rows, tx, key, stamp, false);
  }

  if (verdict === 'execute') await rows.leave(tx, key);
  if (typeof match === 'string' || match.list === undefined)
    await rows.restamp?.(tx, openerKey, JSON.stringify({ ...stampIn(opener), contested: true }));
  if (match === 'nothing to undo') return { key, verdict: 'empty' };
  if (match !== 'other caller') throw conflictError(key, match);
  return enterOwnRows(rows, tx, { ...key, branch: branchApart(key.branch, stamp) }, stamp);
}

/** Whether this is a try or run whose effect was undone. */
async function isUndone<Tx>(
  rows: BarrierRows<Tx>,
  tx: Tx,
  key: Required<BarrierCall>,
  stamp: Stamp,
): Promise<boolean> {
  const op = undoneBy(key.op, stamp);
  const undo = op && (await rows.readFirst(tx, { ...key, op }));
  return undo !== undefined && !isOfPrunedSaga(rowOf(undo), stamp);
}

function stampIn(row: FirstCall | undefined): Stamp {
  return JSON.parse(row?.stamp ?? '{}') as Stamp;
}

function rowOf(row: FirstCall | undefined): Row {
  return { ...stampIn(row), writtenMs: row?.writtenMs };
}

function resultIn(row: FirstCall | undefined): unknown {
  return typeof row?.result === 'string' ? codec.parse(row.result) : undefined;
}
