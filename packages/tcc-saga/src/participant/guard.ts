/** The steps of the barrier, in any database. */
import { SuspendedError } from '../errors.js';
import { barrierVerdict, isSuspended } from '../core/barrier.js';
import { codec, MAX_JSON_BYTES } from '../values.js';
import { type BarrierCall, callOption } from './barrier-call.js';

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
}

/** The rows of the barrier, as a transaction `Tx` reaches them. */
export interface BarrierRows<Tx> {
  /** Inserts those rows of the call that are missing, and returns how many. */
  enter(tx: Tx, call: Required<BarrierCall>): Promise<number>;
  readFirst(tx: Tx, call: Required<BarrierCall>): Promise<FirstCall | undefined>;
  keep(tx: Tx, call: Required<BarrierCall>, result: string): Promise<unknown>;
  /** Removes the call's own row. */
  leave(tx: Tx, call: Required<BarrierCall>): Promise<unknown>;
}

/** Runs `work` unless the rows forbid it: see `barrier`. */
export async function guard<Tx, T>(
  rows: BarrierRows<Tx>,
  tx: Tx,
  call: BarrierCall,
  work: () => T | PromiseLike<T>,
): Promise<CancelBarrierResult<T>> {
  const key = callOption(call);
  const { gid, branch, op } = key;
  const verdict = barrierVerdict(await rows.enter(tx, key));
  if (verdict === 'empty') return { outcome: 'empty', result: undefined };
  if (verdict === 'occupied') {
    // A cancel that found only its try's row in place: somebody deleted rows by hand. Treat it as one that ran.
    const { reason, result } = (await rows.readFirst(tx, key)) ?? { reason: op, result: null };
    if (isSuspended(op, reason)) throw new SuspendedError(gid, branch);
    return { outcome: 'duplicate', result: result === null ? undefined : (codec.parse(result) as T) };
  }
  try {
    const result = await work();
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
