// Names of earlier releases.
import type { Migration, PruneOptions } from '@quorate/sql';
import type { Instance } from './operations/instance.js';
import { barrierSchema, tccSagaSchema } from './schemas.js';

/** @deprecated Use `migrate(db, tccSagaSchema)`. */
export const tccSagaMigrations: readonly Migration[] = tccSagaSchema.migrations;

/** @deprecated Use `migrate(db, barrierSchema)`. */
export const barrierMigrations: readonly Migration[] = barrierSchema.migrations;

/** @deprecated Use `Instance`. */
export type TccInstance = Instance;

/** @deprecated Use `PruneOptions` of `@quorate/sql`. */
export type PruneBarrierOptions = PruneOptions;
