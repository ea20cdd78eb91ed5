import { describeError, InvalidOptionError } from '@quorate/runtime';

/** The most bytes of JSON that an input or an output may take. */
export const MAX_JSON_BYTES = 1_048_576;

/** `value` as JSON. Throws {@link InvalidOptionError} if it has no JSON, or too much of it. */
export function encodeJson(what: string, value: unknown): string {
  let text: unknown;
  try {
    text = JSON.stringify(value);
  } catch (error) {
    throw new InvalidOptionError(what, value, `a JSON value (${describeError(error)})`);
  }
  // Undefined, a function or a symbol; the types of JSON.stringify do not say so.
  if (typeof text !== 'string') throw new InvalidOptionError(what, value, 'a JSON value');
  const bytes = Buffer.byteLength(text);
  if (bytes > MAX_JSON_BYTES) {
    throw new InvalidOptionError(
      what,
      value,
      `at most ${String(MAX_JSON_BYTES)} bytes of JSON, not ${String(bytes)}: store a reference to it instead`,
    );
  }
  return text;
}

/** Whether a parsed value is a JSON object. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
