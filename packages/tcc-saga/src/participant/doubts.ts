/** Calls that get the result of the first call with their key, although they may be different calls. */
import { emitWarning } from 'node:process';
import { describeValue } from '@quorate/runtime/internal';
import { type Comparison, type Match, matchCall, type Stamp } from '../core/call-identity.js';
import { TccSagaError } from '../errors.js';
import type { BarrierCall } from './barrier-call.js';

/** The names of sagas come in requests, so their number needs a bound. */
const MAX_WARNINGS = 100;
const warned = /* @__PURE__ */ new Set<string>();

/** Like `matchCall`. A call in doubt counts as the same call, and the process gets one warning for each definition and reason. */
export function matchOrWarn(
  { gid, branch, op }: BarrierCall,
  call: Stamp,
  first: Stamp,
  comparison?: Comparison,
): Match {
  const match = matchCall(op, call, first, comparison);
  if (typeof match === 'string' || 'conflict' in match) return match;
  const problem = `${describeValue(call.caller?.saga)} counts as a repetition, although ${match.doubt}`;
  if (!warned.has(problem) && warned.size < MAX_WARNINGS) {
    warned.add(problem);
    emitWarning(
      new TccSagaError(
        'CALL_IN_DOUBT',
        `the ${op} of ${describeValue(branch)} in saga ${describeValue(gid)} of ${problem}. Such a call is refused once its coordinator has the option service`,
      ),
    );
  }
  return 'same call';
}
