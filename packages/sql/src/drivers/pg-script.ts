/**
 * Scripts: several of our statements in one round trip. PostgreSQL takes those only without parameters, so the values are
 * written into the text. Only the sessions of `pg` offer it.
 */

import type { StatementResult } from '../statement-result.js';
import { withDriverCall } from './driver-call.js';

interface Client {
  query(text: string): Promise<StatementResult | readonly StatementResult[]>;
}

/** A copy of `values` that makes a script of the text that it comes with. They must be texts or numbers. */
export function asScript(values: readonly unknown[] = []): readonly unknown[] {
  return withDriverCall(values, (client: Client, text) =>
    client.query(text.replace(/\$(\d+)/g, (_, place: string) => literalOf(values[Number(place) - 1]))),
  );
}

/** Any text but a plain name or id becomes hexadecimal digits, which need no escaping and mean the same under all settings. */
function literalOf(value: unknown): string {
  if (/^[\w .,:@/"[\]-]*$/.test(String(value))) return `'${String(value)}'`;
  return `convert_from(decode('${Buffer.from(value as string).toString('hex')}', 'hex'), 'utf8')`;
}
