/** Calls that may get the result of the first call with their key, although they were meant as different calls. */
import { emitWarning } from 'node:process';
import { describeValue } from '@quorate/runtime/internal';
import { matchCall } from '../core/call-identity.js';
import type { Match, Row, Stamp } from '../core/call.js';
import { TccSagaError } from '../errors.js';
import type { BarrierCall } from './barrier-call.js';

/** The names of sagas come in requests, so their number needs a bound. */
const MAX_WARNINGS = 100;
const warned = /* @__PURE__ */ new Set<string>();

/** Like `matchCall`. A call in doubt counts as the same call. */
export function matchOrWarn(key: BarrierCall, call: Stamp, first: Row): Match {
  const match = matchCall(key.op, call, first);
  if (typeof match === 'string' || 'conflict' in match) return match;
  warnOfDoubt(key, call.caller?.saga, `counts as a repetition, although ${match.doubt}`);
  return 'same call';
}

/** Gives the process one warning for each definition and doubt. */
export function warnOfDoubt({ gid, branch, op }: BarrierCall, saga: string | undefined, doubt: string): void {
  const problem = saga === undefined ? doubt : `of ${describeValue(saga)} ${doubt}`;
  if (warned.has(problem) || warned.size >= MAX_WARNINGS) return;
  warned.add(problem);
  const call = `the ${op} of ${describeValue(branch)} in saga ${describeValue(gid)}`;
  emitWarning(new TccSagaError('CALL_IN_DOUBT', `${call} ${problem}`));
}
