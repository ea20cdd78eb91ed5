/** With default settings, PostgreSQL reads about 13,000 levels of JSON. */
const MAX_DEPTH = 10_000;

/** Throws for valid JSON that is nested too deeply to be stored. `JSON.stringify` is no test of that, because it writes any depth. */
export function checkDepth(json: string): void {
  if (json.length <= 2 * MAX_DEPTH) return;
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') at = endOfString(json, at);
    else if (character === ']' || character === '}') depth--;
    else if ((character === '[' || character === '{') && ++depth > MAX_DEPTH)
      throw new RangeError(`the payload has more than ${String(MAX_DEPTH)} levels of lists and objects`);
  }
}

function endOfString(json: string, start: number): number {
  let at = start + 1;
  while (at < json.length && json[at] !== '"') at += json[at] === '\\' ? 2 : 1;
  return at;
}
