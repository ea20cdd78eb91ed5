/** The faces of `pg` and `mysql2` on a {@link LentConnection}, as far as ORMs use them. */

import { InvalidOptionError } from '@quorate/runtime';
import type { Dialect, SqlTransaction } from '../contract.js';
import { copyValuesAndInstances } from '../core/copy-values.js';
import type { StatementResult } from '../database.js';
import { answer, LentConnection } from './lent-connection.js';

/** A client that an ORM got from a pool. */
class LentClient {
  constructor(readonly lent: LentConnection) {}

  /** An ORM that gives up in the middle of its transaction must not leave the savepoint open. */
  release(): void {
    this.lent.end(false).catch(() => undefined);
  }

  /** The owner of the transaction listens to the real connection. */
  on(): this {
    return this;
  }

  removeListener(): this {
    return this;
  }
}

/**
 * The options and the values of a call as they are now, because the statement may wait for its turn. `field` is the option that has
 * the text.
 */
function statementOf<Field extends string>(
  field: Field,
  [given, values]: readonly unknown[],
): [options: Record<Field, string> & { readonly values?: unknown }, values: unknown] {
  const options = (typeof given === 'string' ? { [field]: given } : given) as Record<string, unknown>;
  // The text and the values may be getters of a class, as in the results of template tags.
  const own = options['values'] === undefined ? {} : { values: copyValuesAndInstances(options['values']) };
  const copy = { ...options, [field]: options[field], ...own };
  return [copy as Record<Field, string>, copyValuesAndInstances(values)];
}

interface PgDriver {
  query(config: object, values: unknown): Promise<StatementResult>;
}

/** Looks like a client of `pg`. */
export class LentPgClient extends LentClient {
  constructor(tx: SqlTransaction<Dialect>) {
    super(new LentConnection(tx, 'postgres'));
  }

  query(...parameters: readonly unknown[]): Promise<unknown> | undefined {
    const [first] = parameters;
    if (typeof first === 'object' && first !== null && 'submit' in first)
      throw new InvalidOptionError(
        'query',
        first,
        'a statement: cursors and streams do not work on a lent transaction',
      );
    return answer(parameters, async (given) => {
      const [config, values] = statementOf('text', given);
      const result = await this.lent.run({
        text: config.text,
        values: values ?? config.values,
        send: (client: PgDriver, text) => client.query({ ...config, text }, values),
        resultOf: (raw) => raw,
      });
      return result ?? { command: '', rowCount: null, rows: [], fields: [] };
    });
  }
}

type MysqlAnswer = readonly [result: unknown, fields: unknown];
type MysqlDriver = Record<'query' | 'execute', (options: object, values: unknown) => Promise<MysqlAnswer>>;

/** Looks like a connection of `mysql2` with a callback, and like one of `mysql2/promise` without. */
export class LentMysqlClient extends LentClient {
  constructor(tx: SqlTransaction<Dialect>) {
    super(new LentConnection(tx, 'mysql'));
  }

  query(...parameters: readonly unknown[]): Promise<MysqlAnswer> | undefined {
    return this.#run('query', parameters);
  }

  execute(...parameters: readonly unknown[]): Promise<MysqlAnswer> | undefined {
    return this.#run('execute', parameters);
  }

  #run(method: keyof MysqlDriver, parameters: readonly unknown[]): Promise<MysqlAnswer> | undefined {
    const run = async (given: readonly unknown[]): Promise<MysqlAnswer> => {
      const [options, values] = statementOf('sql', given);
      const result = await this.lent.run({
        text: options.sql,
        values: values ?? options.values,
        send: (client: MysqlDriver, sql) => client[method]({ ...options, sql }, values),
        resultOf: ([rows]) =>
          Array.isArray(rows)
            ? { rows }
            : { rows: [], rowCount: (rows as { affectedRows: number }).affectedRows },
      });
      return result ?? [{ affectedRows: 0, insertId: 0 }, undefined];
    };
    return answer(parameters, run, (both) => both);
  }
}

/** Looks like a pool of either driver, all of whose connections are one transaction. Drizzle knows a pool by this name. */
export class LentPool {
  readonly #client: () => LentPgClient | LentMysqlClient;
  /** For statements outside of the ORM's transactions. */
  readonly #shared: LentPgClient | LentMysqlClient;

  constructor(client: () => LentPgClient | LentMysqlClient) {
    this.#client = client;
    this.#shared = client();
  }

  query(...parameters: readonly unknown[]): unknown {
    return this.#shared.query(...parameters);
  }

  execute(...parameters: readonly unknown[]): unknown {
    return (this.#shared as LentMysqlClient).execute(...parameters);
  }

  connect(...parameters: readonly unknown[]): unknown {
    return answer(parameters, () => Promise.resolve(this.#client()));
  }

  getConnection(...parameters: readonly unknown[]): unknown {
    return this.connect(...parameters);
  }

  /** The owner of the transaction ends it. */
  end(...parameters: readonly unknown[]): unknown {
    return answer(parameters, () => Promise.resolve());
  }
}
