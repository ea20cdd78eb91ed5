import { InvalidOptionError } from '@quorate/runtime';
import { adoptTransaction, type SqlTransaction } from '@quorate/sql';
import { arraysAsText } from '@quorate/sql/internal';

/** The `EntityManager` of a TypeORM transaction. */
export interface TypeormManager {
  readonly connection: { readonly options: { readonly type: string } };
  readonly queryRunner?: TypeormQueryRunner | undefined;
}

/** The connection of a TypeORM transaction. */
export interface TypeormQueryRunner {
  readonly isTransactionActive: boolean;
  query(text: string, values: unknown[], structured: true): Promise<TypeormResult>;
}

/** A result of TypeORM with the number of rows. */
export interface TypeormResult {
  readonly records: unknown;
  readonly affected?: number | null | undefined;
}

/**
 * A TypeORM transaction, for every function of this toolkit that takes a transaction. PostgreSQL, MySQL and MariaDB.
 * @throws InvalidOptionError unless `manager` is what `dataSource.transaction((manager) => ...)` hands over
 */
export function typeormTransaction(manager: TypeormManager): SqlTransaction {
  const runner = (manager as Partial<TypeormManager> | undefined)?.queryRunner;
  if (runner?.isTransactionActive !== true) {
    throw new InvalidOptionError(
      'manager',
      manager,
      'the manager of a transaction of TypeORM, as in dataSource.transaction((manager) => ...)',
    );
  }
  const mysql = /mysql|mariadb/.test(manager.connection.options.type);
  return adoptTransaction(runner, {
    dialect: mysql ? 'mysql' : 'postgres',
    async run(_, text, values) {
      const parameters = mysql ? [...(values ?? [])] : arraysAsText(values);
      // `manager.query` would return the rows without their number.
      const { records, affected } = await runner.query(text, parameters, true);
      return { rows: Array.isArray(records) ? (records as unknown[]) : [], rowCount: affected };
    },
  });
}
