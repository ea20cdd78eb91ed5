/** Tells our sources and targets from a user's wrappers around them, which may change or leave out rows on purpose. */
import { processWide } from '@quorate/runtime/internal';
import type { SyncSource, SyncTarget } from '../contract.js';

type End<Row> = Partial<SyncSource<Row> & SyncTarget<Row>>;

const ownMethods = /* @__PURE__ */ processWide('table-sync#ownMethods', () => new WeakSet<object>());

/** Notes that the methods of this source or target pass rows on as they are. */
export function markOwn<Row>({ collect, receive, receiveWhole }: End<Row>): void {
  for (const method of [collect, receive, receiveWhole]) if (method !== undefined) ownMethods.add(method);
}

/** Whether one of these methods is the user's. */
export function isAnyWrapped(...methods: readonly (object | undefined)[]): boolean {
  return methods.some((method) => method !== undefined && !ownMethods.has(method));
}

const overwriting = /* @__PURE__ */ processWide('table-sync#overwriting', () => new WeakSet<object>());

/** Notes that this target overwrites rows by key, so a row that it gets twice does no harm. */
export function markOverwriting<Row>({ receive }: SyncTarget<Row>): void {
  overwriting.add(receive);
}

/** False for a user's own target or wrapper, which may append or count. */
export function isOverwriting<Row>({ receive }: SyncTarget<Row>): boolean {
  return overwriting.has(receive);
}
