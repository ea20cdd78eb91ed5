/** The places that branches have in their pools. A transaction that their work begins on the same pool is nested, and goes first. */
import { isObject } from '@quorate/runtime/internal';
import { runInside } from '@quorate/sql/internal';

const enclosingOf = /* @__PURE__ */ new WeakMap<object, readonly object[]>();

/** Remembers the result of `enclosingWork` for the transaction of a branch. */
export function noteEnclosing(tx: object, enclosing: readonly object[]): void {
  enclosingOf.set(tx, enclosing);
}

/** Runs the user's code on the transactions of branches. */
export function insideBranches<T>(transactions: readonly unknown[], work: () => T): T {
  const enclosing = transactions.flatMap((tx) => (isObject(tx) ? (enclosingOf.get(tx) ?? []) : []));
  return enclosing.length === 0 ? work() : runInside(enclosing, work);
}
