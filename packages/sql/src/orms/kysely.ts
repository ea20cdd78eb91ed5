import { InvalidOptionError } from '@quorate/runtime';
import { adoptTransaction, type ServerDialect, type SqlTransaction } from '@quorate/sql';
import { arraysAsText } from '@quorate/sql/internal';
import type { CompiledQuery, Transaction } from 'kysely';

/**
 * A Kysely transaction, for every function of this toolkit that takes a transaction.
 *
 * `dialect` is `mysql` for MySQL and MariaDB.
 * @throws InvalidOptionError unless `trx` is what `db.transaction().execute((trx) => ...)` hands over
 */
export function kyselyTransaction<Tables>(
  trx: Transaction<Tables>,
  dialect: ServerDialect = 'postgres',
): SqlTransaction {
  if ((trx as Partial<Transaction<Tables>> | undefined)?.isTransaction !== true) {
    throw new InvalidOptionError(
      'trx',
      trx,
      'a transaction of Kysely, as in db.transaction().execute((trx) => ...)',
    );
  }
  // Plugins rename columns and parse values.
  const plain = trx.withoutPlugins();
  return adoptTransaction(trx, {
    dialect,
    async run(_, text, values) {
      const parameters = dialect === 'postgres' ? arraysAsText(values) : [...(values ?? [])];
      const { rows, numAffectedRows } = await plain.executeQuery(rawQuery(text, parameters));
      // Kysely leaves the number out for statements that change nothing.
      return { rows, rowCount: numAffectedRows === undefined ? rows.length : Number(numAffectedRows) };
    },
  });
}

/** The same as `CompiledQuery.raw` of Kysely, which may not be installed where another library brings its own. */
function rawQuery(sql: string, parameters: readonly unknown[]): CompiledQuery {
  return {
    sql,
    parameters,
    query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
    queryId: { queryId: 'quorate' },
  };
}
