/** Calls and answers between a coordinator and a participant in another process, whatever carries them. */
import { asError, describeError, functionOption, InvalidOptionError } from '@quorate/runtime';
import { learnBsonClasses, UnstorableValueError } from '@quorate/runtime/internal';
import type { Place } from './attempt-calls.js';
import { type BarrierCall, callerOption, callOption, listOption } from './barrier-call.js';
import { undoOf } from '../core/barrier.js';
import { digestOfJson } from './digest.js';
import { conflictError, conflictIn, InputMismatch, OtherListError } from './error-kinds.js';
import { type Answer, answerOrThrow, errorOfAnswer, type Received } from './failure-answers.js';
import { BranchRefused, SuspendedError } from '../errors.js';
import type { BranchRequest, Participant } from './participant.js';
import { decodeFields, encodeFields, isObject } from '../values.js';

/** The answer of a participant: send `body` as JSON with this `status`. */
export interface BranchResponse {
  /** 200: done. 409: a definite refusal. 400: the request is not a call, it conflicts with another, or the result cannot be sent. */
  readonly status: 200 | 400 | 409;
  readonly body: { readonly result?: unknown } | { readonly refused: string } | { readonly error: string };
}

/**
 * Runs the work of a participant, and says how to answer: 200 with the result, or 409 if the work throws
 * {@link BranchRefused} or the barrier {@link SuspendedError}. Any other error is thrown on: answer it with a status 5xx, as
 * web frameworks do, and the call is repeated.
 */
export async function answerBranch(work: () => unknown): Promise<BranchResponse> {
  return answerOf(functionOption('work', work));
}

async function answerOf(work: () => unknown, owner = 'participant'): Promise<BranchResponse> {
  try {
    return { status: 200, body: encodeFields('the result', { result: await work() }, owner) };
  } catch (error) {
    if (error instanceof InputMismatch) {
      const body = { refused: error.reason, mismatch: true };
      return { status: 409, body };
    }
    if (error instanceof BranchRefused) return { status: 409, body: { refused: error.reason } };
    if (error instanceof SuspendedError) return { status: 409, body: { refused: error.message } };
    if (error instanceof UnstorableValueError) {
      const body = { error: error.message, unstorable: true };
      return { status: 400, body };
    }
    const conflict = conflictIn(error);
    if (conflict === undefined) throw asError(error);
    const list = conflict instanceof OtherListError && { list: conflict.list };
    const body = { error: conflict.message, conflict: conflict.reason, ...list };
    return { status: 400, body };
  }
}

/** Answers a request that anybody may have sent. `read` returns its parsed body, or throws. */
export async function answerRequest(
  perform: Participant<never>,
  read: () => unknown,
  answerFailure: (error: unknown) => Answer = answerOrThrow,
): Promise<Answer> {
  let call: BranchRequest<never>;
  try {
    const body = await read();
    if (!isObject(body))
      throw new InvalidOptionError('body', body, 'a JSON object, parsed before this handler');
    await learnBsonClasses(body['types']);
    const { input, outputs = {} } = decodeFields(body);
    if (!isObject(outputs)) throw new InvalidOptionError('outputs', outputs, 'an object');
    const given = body as unknown as BranchRequest;
    const caller = callerOption(given);
    call = { ...callOption(given), ...(caller && { caller }), input: input as never, outputs };
  } catch (error) {
    return { status: 400, body: { error: describeError(error) } };
  }
  return answerOf(() => perform(call), call.caller?.saga).catch(answerFailure);
}

/** The body of a request to the path or channel `route` of `host`. A second call has a route of its own, so every barrier refuses it. */
export function encodeCall(
  call: BranchRequest<unknown, unknown>,
  { host, route }: { readonly host: string; readonly route: string },
  { position, isSecond = false }: Place,
): Record<string, unknown> {
  const { gid, branch, op, seq, input, outputs } = call;
  const saga = callerOption(call);
  const address = { route: digestOfJson(isSecond ? [route] : route), host: digestOfJson(host) };
  const caller = saga && { ...saga, ...address, position };
  return encodeFields('the call', { gid, branch, op, seq, input, outputs, caller });
}

/** The result in an answer of `peer`. Throws for a refusal, and for an unknown outcome. */
export function resultOf(peer: string, call: BarrierCall, answer: Received): unknown {
  const { status, text } = answer;
  // Express's `sendStatus` sends these words. Any other text may be the page of a proxy, and is no proof of the work.
  if (status >= 200 && status < 300) {
    const body: unknown = ['', 'OK', 'Created'].includes(text) ? undefined : JSON.parse(text);
    return isObject(body) ? resultIn(body) : undefined;
  }
  const fields = fieldsIn(text);
  const { refused, mismatch, error, unstorable, conflict, list } = fields;
  if (status === 409 && mismatch === true && typeof refused === 'string') throw new InputMismatch(refused);
  if (status === 409 && undoOf(call.op) !== undefined) {
    // A participant in another language may give any text as its reason.
    const reason = text === '' ? 'the participant answered 409' : text.slice(0, 1_000);
    throw new BranchRefused(typeof refused === 'string' ? refused : reason);
  }
  if (status === 400 && unstorable === true)
    throw new UnstorableValueError(`the result of ${peer}`, undefined, `storable (${String(error)})`);
  if (status === 400 && typeof conflict === 'string')
    throw conflictError(call, {
      conflict: conflict.slice(0, 1_000),
      ...(list !== undefined && { list: listOption('list', list) }),
    });
  throw errorOfAnswer(peer, answer, fields);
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
