/** Makes users' text harmless on a terminal. The escapes are those of JSON, so a text that is JSON keeps its value. */

/** Control characters, separators of lines, and the marks that reorder a line. */
const UNPRINTABLE = /[\p{Cc}\u2028-\u202E\u2066-\u2069]/gu;

const SHORT_ESCAPES: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/** The text on one line, with an escape in place of each character that a terminal would act on. */
export function oneLine(text: string): string {
  return text.replaceAll(UNPRINTABLE, escapeOf);
}

/** Like {@link oneLine}, but keeps the line feeds and tabs of a layout. Users' text within it must have passed `oneLine`. */
export function printable(text: string): string {
  return text.replaceAll(UNPRINTABLE, (one) => (one === '\n' || one === '\t' ? one : escapeOf(one)));
}

function escapeOf(character: string): string {
  return SHORT_ESCAPES[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
