/** Calls and answers between a coordinator and a participant in another process, whatever carries them. */
import { asError, describeError, functionOption, InvalidOptionError, QuorateError } from '@quorate/runtime';
import { callOption } from './barrier-call.js';
import { type BarrierOp, undoOf } from './core/barrier.js';
import { BranchRefused, SuspendedError } from './errors.js';
import { isObject } from './json.js';
import type { BranchRequest, Participant } from './participant.js';

/** The answer of a participant: send `body` as JSON with this `status`. */
export interface BranchResponse {
  /** 200: done. 409: a definite refusal. 400: the request is not a call. */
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
    return { status: 200, body: { result: await work() } };
  } catch (error) {
    if (error instanceof BranchRefused) return { status: 409, body: { refused: error.reason } };
    if (error instanceof SuspendedError) return { status: 409, body: { refused: error.message } };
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
    const { input, outputs = {} } = body;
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
  return JSON.stringify({ gid, branch, op, seq, input, outputs });
}

/** The result in an answer of `peer`. Throws for a refusal, and for an unknown outcome. */
export function resultOf(peer: string, op: BarrierOp, status: number, text: string): unknown {
  // Express's `sendStatus` sends these words. Any other text may be the page of a proxy, and is no proof of the work.
  if (status >= 200 && status < 300)
    return ['', 'OK', 'Created'].includes(text)
      ? undefined
      : (JSON.parse(text) as { result?: unknown } | null)?.result;
  if (status === 409 && undoOf(op) !== undefined) throw new BranchRefused(refusalIn(text));
  throw new QuorateError('HTTP_STATUS', `${peer} answered ${status}: ${text.slice(0, 200)}`);
}

/** The reason of a participant that may be written in any language. */
function refusalIn(text: string): string {
  try {
    const { refused } = JSON.parse(text) as { refused?: unknown };
    if (typeof refused === 'string') return refused;
  } catch {
    // Any text is a reason.
  }
  return text === '' ? 'the participant answered 409' : text.slice(0, 1_000);
}
