import { createRequire } from 'node:module';

/** Whether the native part of better-sqlite3 is there, and made for this version of Node. */
export function hasSqlite() {
  try {
    createRequire(import.meta.url)('better-sqlite3/build/Release/better_sqlite3.node');
    return true;
  } catch {
    return false;
  }
}
