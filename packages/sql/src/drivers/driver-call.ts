/**
 * A statement that needs more of the driver than text and values, such as an ORM's own parsers. The call travels with the
 * values, so every layer down to the driver treats it like any other statement: turns, deadlines and failures included.
 */

import type { StatementResult } from '../statement-result.js';

/** Runs the statement on the driver's own connection. */
export type DriverCall = (
  client: never,
  text: string,
) => Promise<StatementResult | readonly StatementResult[]>;

/** A symbol, because the values pass through the wrappers that users write around a transaction. */
const CALL = Symbol.for('@quorate/sql#driverCall');

/** A copy of `values` with which an adapter that knows of driver calls runs `call` in place of the statement. */
export function withDriverCall(values: unknown, call: DriverCall): readonly unknown[] {
  return Object.assign(Array.isArray(values) ? [...(values as unknown[])] : [], { [CALL]: call });
}

/** The call that came with `values`, if any. */
export function driverCallOf(values: readonly unknown[] | undefined): DriverCall | undefined {
  return (values as { readonly [CALL]?: DriverCall } | undefined)?.[CALL];
}
