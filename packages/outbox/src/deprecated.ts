// Names of earlier releases.
import type { Migration, PruneOptions as SqlPruneOptions, SqlTransaction } from '@quorate/sql';
import { outboxEvents } from './events.js';
import { inboxSchema, outboxSchema, outboxSchemaWith } from './database/schemas.js';

/** @deprecated Use `migrate(db, outboxSchema)`. */
export const outboxMigrations: readonly Migration[] = outboxSchema.migrations;

/** @deprecated Use `migrate(db, inboxSchema)`. */
export const inboxMigrations: readonly Migration[] = inboxSchema.migrations;

/** @deprecated Use `migrate(db, outboxSchemaWith(options))`. */
export function outboxMigrationsWith(options: { readonly partitions: number }): readonly Migration[] {
  return outboxSchemaWith(options).migrations;
}

/** @deprecated Use `outboxEvents.settled`. */
export const relaySettled = outboxEvents.settled;

/** @deprecated Use `outboxEvents.failed`. */
export const relayFailed = outboxEvents.failed;

/** @deprecated Use `outboxEvents.leases`. */
export const relayLeases = outboxEvents.leases;

/** @deprecated Use `outboxEvents.error`. */
export const relayErrors = outboxEvents.error;

/** @deprecated Give the relay a `listener`, or call `relay.wake()`. */
export type HintSource = (wake: () => void) => Promise<() => Promise<void>>;

/** @deprecated Import it from `@quorate/sql`. */
export type PruneOptions = SqlPruneOptions;

/** @deprecated Use `SqlTransaction` of `@quorate/sql`. */
export type Transaction = SqlTransaction & { readonly transaction?: never };
