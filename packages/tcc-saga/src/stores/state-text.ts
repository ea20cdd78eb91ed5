/**
 * The marks by which statements read and change the column `state` as text.
 *
 * No server parses a state. MongoDB cannot, and the JSON functions of the others refuse some of a user's values, such as a NUL or a
 * deep nesting. `stateOf` writes a state with `JSON.stringify`, so it has no spaces, and a quote inside a string is escaped. So no
 * string can contain a mark. A user's object can, and each mark says what follows from that.
 *
 * ```text
 * reopened     {"spared":true,  "seed":"…",…}
 * in a line    {"seed":"…",…,"pages":0,"recent":[…]  ,"waitsFor":"limit"}
 * completed    {"seed":"…","task":true,"tries":1  ,"result":{"output":…},"read":0  ,"pages":1,"recent":[]}
 *                           kept                    left out of a read without values         kept
 * ```
 *
 * A completed state has that form once its result is large, because its step has then moved to a page. One of another form is read
 * whole. If an edit repeats a key, the last one counts. Stored rows rely on these texts, so none may change.
 */

/** Finds the instance with this seed. A seed is random, so no other instance has it. */
export function seedMark(seed: string): string {
  return `"seed":${JSON.stringify(seed)}`;
}

/** Finds a value of `waitsFor`. It also matches a user's object with that very field and value, such as a label. */
export function waitMark(waitsFor: 'limit' | 'poll'): string {
  return `"waitsFor":"${waitsFor}"`;
}

/**
 * The end of the state of a task in a line. It replaces the last brace, or the other end: both have one length. A user's object
 * cannot match, because a further brace follows it.
 */
export function stateEnd(waitsFor: 'limit' | 'woken'): string {
  return `,"waitsFor":"${waitsFor}"}`;
}

/** Replaces the first brace of a state, to set `spared`. */
export const SPARED_START = '{"spared":true,';

/** Find the sagas that may be tied to others. The caller parses those states, so a false match costs only the read. */
export const TIE_MARKS: readonly string[] = ['"continuedAs":', '"parent":'];

/** Finds the sagas that may have met an error, in any field whose name ends with `error` or `Error`. */
export const ERROR_MARK = 'rror":';

/** The texts by which a server finds a result. Of a user's objects, only the `published` state of a saga can come before it. */
export const RESULT_MARKS = {
  result: ',"result":{"output":',
  published: '"published":{',
  pages: ',"pages":',
  end: ',"recent":[]}',
  /** Enough for `pages`, six digits and `end`. */
  tailLength: 28,
} as const;
