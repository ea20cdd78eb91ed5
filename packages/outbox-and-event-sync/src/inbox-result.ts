/** Results of a consumer's work, which inboxes keep for duplicates. */
import { InvalidOptionError } from '@quorate/runtime';

/** Writes a result other than `undefined` as JSON. */
export function resultToJson(result: unknown): string {
  const json = JSON.stringify(result) as string | undefined;
  if (json === undefined)
    throw new InvalidOptionError('result', result, 'undefined, or a value that JSON can hold');
  return json;
}
