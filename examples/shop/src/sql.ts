// The statements are the files in the folder `sql`. A process reads each one once, so restart the shop after a change.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Makes a function that returns the statement of a name, from the file that `fileOf` names. */
export function statementsIn(fileOf: (name: string) => string): (name: string) => string {
  const texts = new Map<string, string>();
  return (name) => {
    const text = texts.get(name) ?? readFileSync(fileOf(name), 'utf8').trimEnd();
    texts.set(name, text);
    return text;
  };
}

export const sql = statementsIn((name) => join(import.meta.dirname, `sql/${name}.sql`));
