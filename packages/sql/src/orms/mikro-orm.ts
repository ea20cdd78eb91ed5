import { InvalidOptionError } from '@quorate/runtime';
import type { ServerDialect, SqlTransaction } from '@quorate/sql';
import { type KnexTransaction, knexTransaction } from '@quorate/sql/knex';
import { kyselyTransaction } from '@quorate/sql/kysely';

/** The `EntityManager` of MikroORM 6 or 7 for an SQL database. */
export interface MikroormManager {
  isInTransaction(): boolean;
  /** The transaction that MikroORM runs its own statements on: of Knex in version 6, of Kysely in version 7. */
  getTransactionContext(): unknown;
}

/**
 * A transaction of MikroORM 6 or 7, for every function of this toolkit that takes a transaction. Entities that you changed are
 * written when MikroORM flushes, which may be after this: call `em.flush()` first where the order matters.
 *
 * @param dialect `mysql` for MySQL and MariaDB; by default that of `em`
 * @throws InvalidOptionError unless `em` is what `em.transactional((em) => ...)` hands over
 */
export function mikroormTransaction(em: MikroormManager, dialect?: ServerDialect): SqlTransaction {
  if ((em as Partial<MikroormManager> | undefined)?.isInTransaction?.() !== true)
    throw new InvalidOptionError(
      'em',
      em,
      'the manager of a transaction of MikroORM, as in em.transactional((em) => ...)',
    );
  // Not `em.getConnection()`: its statements run outside the transaction, and survive a rollback.
  const context = em.getTransactionContext() as object;
  return 'executeQuery' in context
    ? kyselyTransaction(context as never, dialect)
    : knexTransaction(context as KnexTransaction);
}
