/** A transaction of ours, lent to an ORM as if it were a connection. The ORM's own transaction becomes a savepoint. */

import { AsyncResource } from 'node:async_hooks';
import { deferred, InvalidOptionError } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import { transactionOption } from '../drivers/connection-options.js';
import type { Dialect, ServerDialect, SqlTransaction } from '../contract.js';
import { splitStatements } from '../core/statements.js';
import { type TransactionControl, transactionControl } from '../core/transaction-control.js';
import type { StatementResult } from '../database.js';
import { withDriverCall } from '../drivers/driver-call.js';
import { TransactionMisuseError } from '../errors.js';

/** One statement of an ORM. */
export interface LentStatement<Client, Raw> {
  readonly text: string;
  readonly values: unknown;
  /** Sends it as the ORM gave it, but with this text. */
  send(client: Client, text: string): Promise<Raw>;
  /** The driver's answer in our terms. */
  resultOf(raw: Raw): StatementResult | readonly StatementResult[];
}

/** The savepoint that stands for the ORM's transaction. */
interface Nested {
  readonly tx: SqlTransaction;
  readonly scope: AsyncResource;
  end(commit: boolean): Promise<void>;
}

const PLAIN_BEGIN = /^(begin|start)( work| transaction)?( read write)?$/;
const OWN_SAVEPOINT = /\bquorate_(?=\d)/;
const ROLLED_BACK = new Error('the ORM rolled its transaction back');
const lent = /* @__PURE__ */ processWide('sql#lent', () => ({ count: 0 }));

/** The part of a lent connection that is the same for every driver. */
export class LentConnection {
  readonly #tx: SqlTransaction;
  readonly #number = ++lent.count;
  #nested: Nested | undefined;

  constructor(tx: SqlTransaction<Dialect>, dialect: ServerDialect) {
    this.#tx = transactionOption('tx', tx, dialect);
  }

  /** Runs a statement. Resolves with undefined for BEGIN, COMMIT and ROLLBACK, which the server never sees. */
  async run<Client, Raw>(statement: LentStatement<Client, Raw>): Promise<Raw | undefined> {
    const { dialect } = this.#tx;
    const [control] = transactionControl(dialect, statement.text);
    const isAlone = control !== undefined && splitStatements(dialect, statement.text).length === 1;
    if (isAlone && (await this.#control(control))) return undefined;
    // Our adapter for the ORM's transaction counts its savepoints from 1 again, and MySQL keeps one of each name.
    const text = isAlone
      ? statement.text.replace(OWN_SAVEPOINT, `$&${String(this.#number)}_`)
      : statement.text;
    let answer: { readonly raw: Raw } | undefined;
    const values = withDriverCall(statement.values, async (client: Client) => {
      answer = { raw: await statement.send(client, text) };
      return statement.resultOf(answer.raw);
    });
    await (this.#nested?.tx ?? this.#tx).query(text, values);
    if (answer !== undefined) return answer.raw;
    throw new InvalidOptionError(
      'tx',
      this.#tx,
      'a transaction on pgDatabase or mysqlDatabase, whose drivers ORMs use',
    );
  }

  /** Runs `work` as code inside the ORM's transaction, which may use every handle of ours. */
  inside<T>(work: () => T): T {
    return this.#nested === undefined ? work() : this.#nested.scope.runInAsyncScope(work);
  }

  /** Ends the ORM's transaction, if it has one. */
  async end(commit: boolean): Promise<void> {
    const nested = this.#nested;
    this.#nested = undefined;
    await nested?.end(commit);
  }

  /** Carries out a statement that must not reach the server; false for all others. */
  async #control({ kind, words }: TransactionControl): Promise<boolean> {
    if (kind === 'settings' || (kind === 'begin' && !PLAIN_BEGIN.test(words))) {
      await this.end(false);
      throw new TransactionMisuseError(
        'TRANSACTION_CONTROL',
        `"${words}" was not run: the ORM's transaction is a savepoint here, which has no isolation level or access mode of ` +
          'its own; set them on the transaction around it',
      );
    }
    if (kind === 'begin') await this.#begin();
    else if (kind === 'commit' || kind === 'rollback') await this.end(kind === 'commit');
    else return false;
    return true;
  }

  async #begin(): Promise<void> {
    const begun = deferred<Omit<Nested, 'end'>>();
    const ending = deferred();
    // A second BEGIN, or one beside another savepoint, is refused here.
    const over = this.#tx.savepoint((tx) => {
      begun.resolve({ tx, scope: new AsyncResource('quorate:lent-connection') });
      return ending.promise;
    });
    over.catch(begun.reject);
    const end = async (commit: boolean): Promise<void> => {
      if (commit) ending.resolve();
      else ending.reject(ROLLED_BACK);
      await over.catch((error: unknown) => {
        if (error !== ROLLED_BACK) throw error;
      });
    };
    this.#nested = { ...(await begun.promise), end };
  }
}

/** Calls the last of `parameters` with the outcome if it is a callback, and otherwise returns the promise. */
export function answer<T>(
  parameters: readonly unknown[],
  run: (given: readonly unknown[]) => Promise<T>,
  spread: (result: T) => readonly unknown[] = (result) => [result],
): Promise<T> | undefined {
  const done = parameters.at(-1) as ((error: unknown, ...results: readonly unknown[]) => void) | undefined;
  if (typeof done !== 'function') return run(parameters);
  run(parameters.slice(0, -1)).then((result) => {
    done(null, ...spread(result));
  }, done);
  return undefined;
}
