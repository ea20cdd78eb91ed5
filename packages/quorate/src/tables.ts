import { lockSchema } from '@quorate/distributed-lock/postgres';
import { inboxSchema, outboxSchema } from '@quorate/outbox-and-event-sync';
import type { Dialect, MigrationSet } from '@quorate/sql';
import { barrierSchema, tccSagaSchema } from '@quorate/tcc-saga';

/** The tables of `quorate()`, by the names that the commands give to its parts. */
export function tablesOf(dialect: Dialect): Record<string, MigrationSet> {
  return {
    ...(dialect !== 'sqlite' && { locks: lockSchema }),
    outbox: outboxSchema,
    inbox: inboxSchema,
    sagas: tccSagaSchema,
    barrier: barrierSchema,
  };
}
