/**
 * The calls of one attempt at a step, as the calling process sees them. It notices a second call with the same key before it is
 * sent. A barrier cannot always do that: the inputs may be equal, and the participant may be of an earlier release.
 */
import { CallConflictError } from '../errors.js';
import { type Caller, NUMBER_THE_CALLS } from '../core/call-identity.js';
import { callerOption, type IdentifiedCall } from './barrier-call.js';
import { digestOf } from './digest.js';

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

/** Each attempt has a `caller` object of its own. Its calls are kept by key, then by barrier. */
const attempts = new WeakMap<Caller, Map<string, Map<unknown, Made>>>();

/**
 * Makes a call, unless this attempt has made a different one with its key. A call counts as a repetition if the earlier one has
 * failed, or if it has the same input and either a `seq` or the very same object.
 */
export async function sendDistinct<T>(
  call: IdentifiedCall,
  { barrier, namespace, participant }: Destination,
  send: (position: number) => Promise<T>,
): Promise<T> {
  if (call.caller === undefined || callerOption(call) === undefined) return send(0);
  const made = callsWithKey(call.caller, JSON.stringify([namespace, call.branch, call.op, call.seq ?? 0]));
  const input = digestOf(call.input);
  const earlier = made.get(barrier);
  if (earlier !== undefined) {
    const isAlike = earlier.input === input && earlier.participant === participant;
    if (isAlike && (earlier.call === call || call.seq !== undefined)) return send(earlier.position);
    throw new CallConflictError(call, `this attempt has made another call with its key; ${NUMBER_THE_CALLS}`);
  }
  const position = made.size;
  made.set(barrier, { call, input, participant, position });
  try {
    return await send(position);
  } catch (error) {
    made.delete(barrier);
    throw error;
  }
}

function callsWithKey(attempt: Caller, key: string): Map<unknown, Made> {
  const byKey = attempts.get(attempt) ?? new Map<string, Map<unknown, Made>>();
  const made = byKey.get(key) ?? new Map<unknown, Made>();
  attempts.set(attempt, byKey.set(key, made));
  return made;
}
