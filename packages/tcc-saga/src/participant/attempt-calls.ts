/**
 * The calls of one attempt at a step, as the calling process sees them. It notices a second call with the same key before it is
 * sent. A barrier cannot always do that: the inputs may be equal, and the participant may be of an earlier release.
 */
import { processWide } from '@quorate/runtime/internal';
import { CallConflictError } from '../errors.js';
import { NUMBER_THE_CALLS } from '../core/call-identity.js';
import { callerOption, type IdentifiedCall } from './barrier-call.js';
import { digestOf } from './digest.js';
import { isObject } from '../values.js';

/** The destination of a call. */
export interface Destination {
  /** Calls with the same value here reach the same barrier: a database, or an address. */
  readonly barrier: unknown;
  /** Tells apart several barriers on one server. */
  readonly namespace?: string;
  /** Tells apart the participants behind one barrier. */
  readonly participant?: unknown;
}

interface Made {
  readonly call: IdentifiedCall;
  readonly input: string | undefined;
  readonly participant: unknown;
  readonly position: number;
}

/** The calls of an attempt, by key and then by barrier, and their number with those that have failed. */
interface Attempt {
  readonly byKey: Map<string, Map<unknown, Made>>;
  count: number;
}

/** Attempts by their `caller`, of which each has its own object, and by the errors of their calls. */
const attempts = /* @__PURE__ */ processWide('tcc-saga#attempts', () => new WeakMap<object, Attempt>());

/**
 * Makes a call, unless this attempt has made a different one with its key. A call counts as a repetition if the earlier one has
 * failed, or if it has the same input and either a `seq` or the very same object. The same input object is not enough:
 * a list may hold one item twice.
 */
export async function sendDistinct<T>(
  call: IdentifiedCall,
  { barrier, namespace, participant }: Destination,
  send: (position: number) => Promise<T>,
): Promise<T> {
  if (call.caller === undefined || callerOption(call) === undefined) return send(0);
  const attempt = attempts.get(call.caller) ?? { byKey: new Map(), count: 0 };
  attempts.set(call.caller, attempt);
  const made = callsWithKey(attempt, JSON.stringify([namespace, call.branch, call.op, call.seq ?? 0]));
  const input = digestOf(call.input);
  const earlier = made.get(barrier);
  if (earlier !== undefined) {
    const isAlike = earlier.input === input && earlier.participant === participant;
    if (isAlike && (earlier.call === call || call.seq !== undefined)) return send(earlier.position);
    throw new CallConflictError(
      call,
      `this attempt has made another call with its key; ${NUMBER_THE_CALLS}; to repeat one call on purpose, pass seq: 0`,
    );
  }
  const position = made.size;
  made.set(barrier, { call, input, participant, position });
  attempt.count++;
  try {
    return await send(position);
  } catch (error) {
    made.delete(barrier);
    if (isObject(error)) attempts.set(error, attempt);
    throw error;
  }
}

/** Whether this is the error of one among several calls. A refusal then does not mean that the whole step had no effect. */
export function isOfOneAmongSeveral(error: unknown): boolean {
  return isObject(error) && (attempts.get(error)?.count ?? 0) > 1;
}

function callsWithKey({ byKey }: Attempt, key: string): Map<unknown, Made> {
  const made = byKey.get(key) ?? new Map<unknown, Made>();
  byKey.set(key, made);
  return made;
}
