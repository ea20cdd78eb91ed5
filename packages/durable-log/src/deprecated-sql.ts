// Names of earlier releases that need `@quorate/sql`, which the root entry must not load.
import type { Migration } from '@quorate/sql';
import { sqlLogSchema } from './sql-log.js';

/** @deprecated Use `migrate(db, sqlLogSchema)`. */
export const sqlLogMigrations: readonly Migration[] = sqlLogSchema.migrations;
