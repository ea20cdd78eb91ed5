/** Writes in a transaction with the option `readOnly`. They fail with the same code as those on a server that is read-only. */
import { processWide } from '@quorate/runtime/internal';

const errors = /* @__PURE__ */ processWide('sql#forbiddenWrites', () => new WeakSet<object>());

export function noteForbiddenWrite(error: object): void {
  errors.add(error);
}

/** Whether this very error is that of such a write, so that waiting for the server cannot help. */
export function isForbiddenWrite(error: unknown): boolean {
  return errors.has(error as object);
}
