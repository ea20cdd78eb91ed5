/** Reads the file of `check --histories`, as shells and editors save the output of `export`. */
import { readFile } from 'node:fs/promises';
import { InvalidOptionError } from '@quorate/runtime';
import { savedText } from '@quorate/runtime/internal';
import type { CheckedInstance } from '@quorate/tcc-saga';
import { decodeFields, isObject } from './values.js';

/** Throws `InvalidOptionError` with the cause. It never quotes the file, which holds users' data. */
export async function readHistories(file: string): Promise<readonly CheckedInstance[]> {
  const invalid = (cause: string): Error =>
    new InvalidOptionError('--histories', file, `the output of export, but ${cause}`);
  const text = savedText(await readFile(file));
  if (text === undefined) throw invalid('it has another encoding; save it as UTF-8');
  if (text.trim() === '') throw invalid('it is empty');
  let content: unknown;
  try {
    content = JSON.parse(text);
    // `export --json` prints the same as one string.
    if (typeof content === 'string') content = JSON.parse(content);
  } catch {
    throw invalid(
      'it is not JSON: it was cut off or edited, or has other output too, such as that of npm run',
    );
  }
  if (!Array.isArray(content)) throw invalid('it is not a list');
  return content.map((one: unknown, at) => {
    if (!isObject(one) || typeof one['definition'] !== 'string' || typeof one['version'] !== 'number')
      throw invalid(`item ${String(at + 1)} lacks the definition or the version number of a saga`);
    return decodeFields(one) as unknown as CheckedInstance;
  });
}
