/** Calls and answers between a coordinator and a participant in another process, whatever carries them. */
import { asError, describeError, functionOption, InvalidOptionError, QuorateError } from '@quorate/runtime';
import { UnstorableValueError } from '@quorate/runtime/internal';
import { callOption } from './barrier-call.js';
import { type BarrierOp, undoOf } from '../core/barrier.js';
import { BranchRefused, SuspendedError } from '../errors.js';
import type { BranchRequest, Participant } from './participant.js';
import { decodeFields, encodeFields, isObject } from '../values.js';

/** The answer of a participant: send `body` as JSON with this `status`. */
export interface BranchResponse {
  /** 200: done. 409: a definite refusal. 400: the request is not a call, or the result cannot be sent. */
  readonly status: 200 | 400 | 409;
  readonly body: { readonly result?: unknown } | { readonly refused: string } | { readonly error: string };
}

/**
 * Runs the work of a participant, and says how to answer: 200 with the result, or 409 if the work throws
 * {@link BranchRefused} or the barrier {@link SuspendedError}. Any other error is thrown on: answer it with a status 5xx, as
 * web frameworks do, and the call is repeated.
 */
export async function answerBranch(work: () => unknown): Promise<BranchResponse> {
  functionOption('work', work);
  try {
    return { status: 200, body: encodeFields('the result', { result: await work() }) };
  } catch (error) {
    if (error instanceof BranchRefused) return { status: 409, body: { refused: error.reason } };
    if (error instanceof SuspendedError) return { status: 409, body: { refused: error.message } };
    if (error instanceof UnstorableValueError) {
      const body = { error: error.message, unstorable: true };
      return { status: 400, body };
    }
    throw asError(error);
  }
}

/** Answers a request that anybody may have sent. `read` returns its parsed body, or throws. */
export async function answerRequest(
  perform: Participant<never>,
  read: () => unknown,
): Promise<BranchResponse> {
  let call: BranchRequest<never>;
  try {
    const body = await read();
    if (!isObject(body))
      throw new InvalidOptionError('body', body, 'a JSON object, parsed before this handler');
    const { input, outputs = {} } = decodeFields(body);
    if (!isObject(outputs)) throw new InvalidOptionError('outputs', outputs, 'an object');
    call = { ...callOption(body as unknown as BranchRequest), input: input as never, outputs };
  } catch (error) {
    return { status: 400, body: { error: describeError(error) } };
  }
  return answerBranch(() => perform(call));
}

/** The body of a request. */
export function encodeCall({
  gid,
  branch,
  op,
  seq,
  input,
  outputs,
}: BranchRequest<unknown, unknown>): string {
  return JSON.stringify(encodeFields('the call', { gid, branch, op, seq, input, outputs }));
}

/** The result in an answer of `peer`. Throws for a refusal, and for an unknown outcome. */
export function resultOf(peer: string, op: BarrierOp, status: number, text: string): unknown {
  // Express's `sendStatus` sends these words. Any other text may be the page of a proxy, and is no proof of the work.
  if (status >= 200 && status < 300) {
    const body: unknown = ['', 'OK', 'Created'].includes(text) ? undefined : JSON.parse(text);
    return isObject(body) ? resultIn(body) : undefined;
  }
  const { refused, error, unstorable } = fieldsIn(text);
  if (status === 409 && undoOf(op) !== undefined) {
    // A participant in another language may give any text as its reason.
    const reason = text === '' ? 'the participant answered 409' : text.slice(0, 1_000);
    throw new BranchRefused(typeof refused === 'string' ? refused : reason);
  }
  if (status === 400 && unstorable === true)
    throw new UnstorableValueError(`the result of ${peer}`, undefined, `storable (${String(error)})`);
  const cure = status === 413 ? "; raise its limit for bodies, such as express.json({ limit: '16mb' })" : '';
  throw new QuorateError('HTTP_STATUS', `${peer} answered ${status}: ${text.slice(0, 200)}${cure}`);
}

function resultIn(body: Readonly<Record<string, unknown>>): unknown {
  const { result, types } = body;
  // A participant in another language may have a field `types` of its own.
  const hasNotes = isObject(types) && Object.keys(types).every((path) => /^result(\.|$)/.test(path));
  return hasNotes ? decodeFields({ result, types })['result'] : result;
}

function fieldsIn(text: string): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    return {};
  }
}
