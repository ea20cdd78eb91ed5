// Names of earlier releases that need `@quorate/sql`, which the root entry must not load.
import type { Migration, PruneOptions } from '@quorate/sql';
import { lockSchema } from './lock-sql.js';

/** @deprecated Use `migrate(db, lockSchema)`. */
export const lockMigrations: readonly Migration[] = lockSchema.migrations;

/** @deprecated Use `PruneOptions` of `@quorate/sql`, where `idleMs` is `olderThanMs`. */
export interface PruneLeasesOptions extends Omit<PruneOptions, 'olderThanMs'> {
  readonly idleMs: number;
}
