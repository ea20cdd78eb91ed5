/** Attempts whose time ran out while they waited for a participant in another process, which may be frozen or overloaded. */
import { errorCode } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';

const deadlines = /* @__PURE__ */ processWide('tcc-saga#unanswered', () => new WeakSet<object>());

/** Waits for the answer to a call, and notes a deadline that aborts `signal` meanwhile. */
export function awaitAnswer<T>(signal: AbortSignal | undefined, answer: Promise<T>): Promise<T> {
  const note = (): void => {
    if (errorCode(signal?.reason) === 'DEADLINE_EXCEEDED') deadlines.add(signal?.reason as object);
  };
  signal?.addEventListener('abort', note);
  return answer.finally(() => signal?.removeEventListener('abort', note));
}

/** Whether this error is the deadline of such an attempt. */
export function isUnanswered(error: unknown): boolean {
  return deadlines.has(error as object);
}
