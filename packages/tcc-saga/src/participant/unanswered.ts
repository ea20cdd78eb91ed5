/** Attempts whose time ran out while they waited for a participant in another process, which may be frozen or overloaded. */
import { errorCode } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import { causesOf } from './error-kinds.js';

/** The time limits that a transport and `fetch` have of their own. They may be shorter than the step's. */
const REQUEST_TIMEOUTS = new Set(['TIMEOUT', 'UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT']);

const deadlines = /* @__PURE__ */ processWide('tcc-saga#unanswered', () => new WeakSet<object>());

/** Waits for the answer of `peer`, and notes a time limit that ends the wait. The deadline of `signal` then names the peer. */
export async function awaitAnswer<T>(
  peer: string,
  signal: AbortSignal | undefined,
  answer: Promise<T>,
): Promise<T> {
  const note = (): void => {
    const reason = signal?.reason as Error;
    if (errorCode(reason) !== 'DEADLINE_EXCEEDED' || deadlines.has(reason)) return;
    deadlines.add(reason);
    reason.message += `. It was waiting for an answer from ${peer}`;
  };
  signal?.addEventListener('abort', note);
  try {
    return await answer;
  } catch (error) {
    if (causesOf(error).some((cause) => REQUEST_TIMEOUTS.has(errorCode(cause) ?? '')))
      deadlines.add(error as object);
    throw error;
  } finally {
    signal?.removeEventListener('abort', note);
  }
}

/** Whether such a time limit has led to this error. */
export function isUnanswered(error: unknown): boolean {
  return causesOf(error).some((cause) => deadlines.has(cause as object));
}
