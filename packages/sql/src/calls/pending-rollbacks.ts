/**
 * The PostgreSQL connections whose full rollback is still unanswered, with no `begin` behind it. A call that begins then would
 * commit by itself, so it is refused.
 *
 * After the answer we cannot tell, because the next `begin` may pass unseen. Nor can we on MySQL, where a transaction needs no `begin`.
 */
import { types } from 'node:util';
import { processWide } from '@quorate/runtime/internal';
import { type TransactionControl, transactionControl } from '../core/transaction-control.js';

const pending = /* @__PURE__ */ processWide('sql#pendingRollbacks', () => new WeakMap<object, object>());

/** Spares other statements the parser. */
const MAY_ROLL_BACK = /\b(rollback|abort)\b/i;

export function isRollingBack(connection: object): boolean {
  return pending.has(connection);
}

/** Notes a statement that the client is about to send. For a full rollback, returns the function to call on its answer. */
export function trackRollback(connection: object, text: unknown): (() => void) | undefined {
  if (typeof text !== 'string' || !(pending.has(connection) || MAY_ROLL_BACK.test(text))) return undefined;
  const last = transactionControl('postgres', text).findLast(beginsOrRollsBack);
  if (last === undefined) return undefined;
  if (last.kind === 'begin' || last.words.endsWith(' and chain')) {
    pending.delete(connection);
    return undefined;
  }
  pending.set(connection, last);
  return () => {
    if (pending.get(connection) === last) pending.delete(connection);
  };
}

function beginsOrRollsBack({ kind, words }: TransactionControl): boolean {
  return kind === 'begin' || (kind === 'rollback' && !words.startsWith('rollback prepared'));
}

/** Returns what `send` returns. Calls `onAnswer` when that promise settles, or at once if there is none. */
export function notingAnswer(send: () => unknown, onAnswer: (() => void) | undefined): unknown {
  if (onAnswer === undefined) return send();
  let answer: unknown;
  try {
    return (answer = send());
  } finally {
    // Not `answer.then`, with which some clients send the statement.
    if (types.isPromise(answer)) void Promise.prototype.then.call(answer, onAnswer, onAnswer);
    else onAnswer();
  }
}
