import { InvalidOptionError } from '@quorate/runtime';
import { adoptTransaction, type Dialect, type ServerDialect, type SqlTransaction } from '@quorate/sql';
import { arraysAsText, dialectOfSyntax, ormDialect } from '@quorate/sql/internal';
import type { CompiledQuery, Transaction } from 'kysely';

/**
 * A Kysely transaction, for every function of this toolkit that takes a transaction.
 *
 * @param dialect `mysql` for MySQL and MariaDB; by default that of `trx`
 * @throws InvalidOptionError unless `trx` is what `db.transaction().execute((trx) => ...)` hands over
 */
export function kyselyTransaction<Tables>(trx: Transaction<Tables>, dialect?: ServerDialect): SqlTransaction {
  if ((trx as Partial<Transaction<Tables>> | undefined)?.isTransaction !== true) {
    throw new InvalidOptionError(
      'trx',
      trx,
      'a transaction of Kysely, as in db.transaction().execute((trx) => ...)',
    );
  }
  // Plugins rename columns and parse values.
  const plain = trx.withoutPlugins();
  const spoken = ormDialect(dialect, dialectOf(plain));
  return adoptTransaction(trx, {
    dialect: spoken,
    async run(_, text, values) {
      const parameters = spoken === 'postgres' ? arraysAsText(values) : [...(values ?? [])];
      const { rows, numAffectedRows } = await plain.executeQuery(rawQuery(text, parameters));
      // Kysely leaves the number out for statements that change nothing.
      return { rows, rowCount: numAffectedRows === undefined ? rows.length : Number(numAffectedRows) };
    },
  });
}

/** Told by how Kysely writes a name and a parameter. Nothing is sent. */
function dialectOf<Tables>(trx: Transaction<Tables>): Dialect | undefined {
  const { sql } = (trx as unknown as Transaction<{ a: { b: number } }>)
    .deleteFrom('a')
    .where('b', '=', 0)
    .compile();
  return dialectOfSyntax(/from (\S+)/.exec(sql)?.[1], sql.split(' ').at(-1));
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
