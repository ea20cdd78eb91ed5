/** The name of a call, as the barriers in SQL and in Redis take it. */
import { choiceOption, identifierOption, integerOption } from '@quorate/runtime';
import type { BarrierOp } from '../core/barrier.js';

/** The call that a barrier guards. The context of an operation is one. */
export interface BarrierCall<Op extends BarrierOp = BarrierOp> {
  /** The global transaction id, at most 255 bytes. */
  readonly gid: string;
  readonly branch: string;
  readonly op: Op;
  /**
   * Tells apart several guarded pieces of one operation, each in a transaction of its own. A cancel undoes the try
   * of the same number.
   * @defaultValue 0
   */
  readonly seq?: number;
}

/** Checks the fields that name a call. */
export function callOption(call: BarrierCall): Required<BarrierCall> {
  return {
    gid: identifierOption('gid', call.gid),
    branch: identifierOption('branch', call.branch),
    op: choiceOption('op', call.op, ['try', 'confirm', 'cancel', 'run', 'compensate']),
    seq: integerOption('seq', call.seq ?? 0, { max: 2 ** 31 - 1 }),
  };
}
