/** No public type may lead to this file: its types need MongoDB's driver, which users of SQL have not installed. */
import type { DatabaseParts } from '@quorate/mongodb/internal';
import type { SessionDatabase } from './session-database.js';

/** The stores of locks and of the retention. */
export function storesOf(db: SessionDatabase): DatabaseParts {
  return db.quorateParts as DatabaseParts;
}
