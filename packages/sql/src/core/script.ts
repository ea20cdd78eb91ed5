/**
 * Scripts: several of our statements in one round trip. PostgreSQL takes those only without parameters, so the adapter writes the
 * values into the text. Only the sessions of `pg` offer it.
 */

/** The member of a session or transaction that takes scripts. */
export const TAKES_SCRIPTS = Symbol.for('@quorate/sql#takesScripts');
/** A member of the options of a transaction whose first statement is ours. Where it can, `begin` travels with that statement. */
export const BEGINS_WITH_OURS = Symbol.for('@quorate/sql#beginsWithOurs');
const SCRIPT = Symbol.for('@quorate/sql#script');

export function takesScripts(handle: object): boolean {
  return (handle as { readonly [TAKES_SCRIPTS]?: boolean })[TAKES_SCRIPTS] === true;
}

/** A copy of `values` that makes a script of the text that it comes with. They must be texts or numbers. */
export function asScript(values: readonly unknown[] = []): readonly unknown[] {
  return Object.assign([...values], { [SCRIPT]: true });
}

/** The text of a script with its values in it, or undefined for an ordinary statement. */
export function scriptOf(text: string, values: readonly unknown[] | undefined): string | undefined {
  if (values === undefined || !(SCRIPT in values)) return undefined;
  return text.replace(/\$(\d+)/g, (_, place: string) => literalOf(values[Number(place) - 1]));
}

/** Any text but a plain name or id becomes hexadecimal digits, which need no escaping and mean the same under all settings. */
function literalOf(value: unknown): string {
  if (/^[\w .,:@/"[\]-]*$/.test(String(value))) return `'${String(value)}'`;
  return `convert_from(decode('${Buffer.from(value as string).toString('hex')}', 'hex'), 'utf8')`;
}
