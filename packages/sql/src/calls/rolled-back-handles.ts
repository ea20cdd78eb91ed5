/**
 * The handles whose transaction has rolled back, for clients that make a handle for each transaction and still run its late
 * statements: Drizzle and `postgres` 3. A call on such a handle would commit by itself, or join the connection's next transaction.
 *
 * A scope is the object through which the client sends the statements of a handle. Usually it ends with its transaction. If it begins
 * another one, as a session of Drizzle on a single connection does, its handles work again.
 */
import { processWide } from '@quorate/runtime/internal';
import type { ServerDialect } from '../contract.js';
import { transactionControl } from '../core/transaction-control.js';

const rolledBack = /* @__PURE__ */ processWide('sql#rolledBackHandles', () => new WeakMap<object, object>());

/** Notes a statement that `handle` is about to send. Only the client's own spelling of a rollback ends the handle. */
export function noteHandleStatement(
  scope: object,
  handle: object,
  dialect: ServerDialect,
  text: string,
): void {
  if (text === 'rollback') rolledBack.set(scope, handle);
  else if (rolledBack.has(scope) && transactionControl(dialect, text).some(({ kind }) => kind === 'begin'))
    rolledBack.delete(scope);
}

/** The handle that has rolled back the latest transaction of `scope`, if any. */
export function rolledBackHandle(scope: object): object | undefined {
  return rolledBack.get(scope);
}
