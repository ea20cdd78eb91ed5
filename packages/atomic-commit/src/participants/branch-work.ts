import { systemRuntime } from '@quorate/runtime';
import {
  inSchema,
  type SqlConnection,
  type SqlResult,
  type SqlTransaction,
  TransactionAbortedError,
  TransactionMisuseError,
} from '@quorate/sql';
import { adoptWatched, OpenCalls, transactionControl, type TransactionControl } from '@quorate/sql/internal';
import { noteEnclosing } from '../branch-places.js';

/** The beginning of the names of the savepoints of `tx.savepoint`, which an ORM's transaction on a branch is too. */
const SCOPED_SAVEPOINT = 'quorate_';

/**
 * The caller's statements in one branch. It refuses those that would end the transaction, and all after the end of the work.
 * It remembers an error that no savepoint undid: XA would commit the statements around it.
 */
export class BranchWork {
  readonly tx: SqlTransaction;
  /** The first error that no savepoint undid. */
  failure: unknown;
  /** Whether a statement has changed rows, or may have. */
  changed = false;
  /** A mistake that the server has not seen, and for which the branch must not commit. */
  #misuse: TransactionMisuseError | undefined;
  #closed = false;
  /** Whether the work ended by itself, so that the branch may have committed. */
  #sealed = false;
  readonly #calls = new OpenCalls();
  readonly #inFlight = new Set<Promise<unknown>>();
  /** The open savepoints, each with the failure at its time. */
  readonly #savepoints: { readonly name: string; readonly failure: unknown }[] = [];

  constructor(private readonly connection: SqlConnection & { readonly enclosing?: readonly object[] }) {
    const tx = adoptWatched(this, {
      enterCall: (call) => this.#calls.add(call),
      dialect: connection.dialect,
      run: (_, text, values) => {
        const running = this.#run(text, values).finally(() => this.#inFlight.delete(running));
        this.#inFlight.add(running);
        return running;
      },
    });
    this.tx = inSchema(tx, connection.quorateSchema);
    noteEnclosing(this.tx, connection.enclosing ?? []);
  }

  /** Whether {@link BranchWork.seal} will throw. */
  get isMisused(): boolean {
    const isHalfDone = this.#savepoints.some(({ name }) => name.startsWith(SCOPED_SAVEPOINT));
    return this.#misuse !== undefined || (isHalfDone && this.failure === undefined);
  }

  /** Refuses further statements, which would run outside of the transaction. */
  close(): void {
    this.#closed = true;
  }

  /** Waits for the calls and statements that the work did not await: their errors count too. */
  async drain(): Promise<void> {
    if (this.#calls.delaysCommit && !this.#closed) await this.#calls.finish(systemRuntime);
    await Promise.allSettled(this.#inFlight);
  }

  /** Ends the work before a vote or a commit, and throws if only a part of it would be committed. */
  async seal(): Promise<void> {
    if (this.#calls.delaysCommit) await this.drain();
    this.#sealed = true;
    this.close();
    await this.drain();
    if (!this.isMisused) return;
    const message =
      'the work ended while a savepoint or a transaction of an ORM was open, and nothing took effect; is an await missing?';
    throw this.#misuse ?? new TransactionMisuseError('SAVEPOINT_BUSY', message);
  }

  async #run(text: string, values: readonly unknown[] | undefined): Promise<SqlResult<unknown>> {
    if (this.#sealed)
      throw new TransactionMisuseError(
        'TRANSACTION_ENDED',
        'a statement came after the end of its work and was not run; is an await missing?',
      );
    if (this.#closed)
      throw new TransactionAbortedError(new Error('a statement came after the end of its work'));
    const controls = transactionControl(this.connection.dialect, text);
    const forbidden = controls.find(({ kind }) =>
      ['begin', 'commit', 'rollback', 'two-phase'].includes(kind),
    );
    if (forbidden !== undefined) throw (this.#misuse ??= controlRefused(forbidden));
    for (const { kind, name = '' } of controls) {
      if (kind === 'savepoint') this.#calls.noteSavepoint(name);
      else if (kind === 'rollback-to') this.#calls.rollBack(name);
    }
    try {
      const result = await this.connection.query(text, values);
      for (const control of controls) this.#follow(control);
      if (result.rows.length === 0 && result.rowCount > 0) this.changed = true;
      return result;
    } catch (error) {
      this.failure ??= error;
      throw error;
    }
  }

  #follow({ kind, name = '' }: TransactionControl): void {
    if (kind === 'savepoint') this.#savepoints.push({ name, failure: this.failure });
    const at = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
    if (at < 0) return;
    if (kind === 'release') this.#savepoints.length = at;
    if (kind !== 'rollback-to') return;
    this.failure = this.#savepoints[at]?.failure;
    this.#savepoints.length = at + 1;
  }
}

function controlRefused({ words }: TransactionControl): TransactionMisuseError {
  return new TransactionMisuseError(
    'TRANSACTION_CONTROL',
    `"${words}" was not run, and the transaction will roll back: only atomic() begins and ends a branch. Use ` +
      'tx.savepoint() to nest, and give an ORM pgPoolOn(tx), mysqlPoolOn(tx), knexOn or prismaOn of @quorate/sql',
  );
}
