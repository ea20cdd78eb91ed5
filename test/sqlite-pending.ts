import { readFileSync } from 'node:fs';
import { normalize } from 'node:path';

/** Whether a test file needs SQLite, which scripts/test.mjs is still compiling. */
export function waitsForSqlite(file: string): boolean {
  const list = process.env['TEST_SQLITE_PENDING'];
  if (list === undefined) return false;
  try {
    return readFileSync(list, 'utf8').split('\n').includes(normalize(file));
  } catch {
    // The list goes when SQLite is ready.
    return false;
  }
}
