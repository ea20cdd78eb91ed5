/** Statements with named slots, such as `{history}`. */

/** Puts a piece of SQL into each slot. Throws if a slot has no piece or a piece has no slot, so that no edit is lost silently. */
export function fillSlots(template: string, pieces: Readonly<Record<string, string>>): string {
  const unused = new Set(Object.keys(pieces));
  const text = template.replaceAll(/\{([a-z]+)\}/gi, (slot, name: string) => {
    const piece = pieces[name];
    if (piece === undefined) throw new TypeError(`nothing fills the slot ${slot} in: ${template}`);
    unused.delete(name);
    return piece;
  });
  for (const name of unused) throw new TypeError(`there is no slot {${name}} in: ${template}`);
  return text;
}
