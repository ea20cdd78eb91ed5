import {
  abortable,
  asError,
  backoffOptions,
  choiceOption,
  functionOption,
  integerOption,
  numberOption,
  retry,
  type Runtime,
  type SpanOptions,
  withSpan,
} from '@quorate/runtime';
import type {
  Dialect,
  SessionOptions,
  SqlConnection,
  SqlResult,
  SqlTransaction,
  TransactionOptions,
} from './contract.js';
import { isDefiniteCommitFailure, isReadOnlyServer, isRetryable } from './core/classify.js';
import { TransactionAbortedError, TransactionMisuseError, UnknownOutcomeError } from './errors.js';
import { SavepointTransaction, type TransactionBody } from './savepoints.js';
import type { Session, SessionSource } from './session.js';

const ISOLATION_LEVELS = ['read committed', 'repeatable read', 'serializable'] as const;
const DEFAULT_RETRY = { retries: 5, minMs: 10, maxMs: 1000 };

/** Runs `work` in a transaction, again and again while the server itself rolls it back and retries are left. */
export async function runTransaction<T>(
  source: SessionSource,
  runtime: Runtime,
  work: (tx: SqlTransaction<Dialect>) => Promise<T>,
  options: TransactionOptions,
): Promise<T> {
  const { retries, minMs, maxMs } = checkOptions(work, options);
  const span = (): SpanOptions => transactionSpan(source.dialect);
  return retry(runtime, () => withSpan(span, () => attempt(source, work, options)), {
    attempts: retries + 1,
    minMs,
    maxMs,
    retryable: (error) => isRetryable(error) && !(error instanceof UnknownOutcomeError),
    signal: options.signal,
  });
}

function transactionSpan(dialect: Dialect): SpanOptions {
  const system = dialect === 'postgres' ? 'postgresql' : dialect;
  return {
    name: 'TRANSACTION',
    kind: 'client',
    attributes: { 'db.system.name': system, 'db.operation.name': 'TRANSACTION' },
  };
}

/** Runs `work` on a connection that it shares with nobody; ends the connection when `work` fails. */
export async function runSession<T>(
  source: SessionSource,
  work: (connection: SqlConnection<Dialect>) => Promise<T>,
  { signal, onLost }: SessionOptions,
): Promise<T> {
  functionOption('work', work);
  if (onLost !== undefined) functionOption('onLost', onLost);
  signal?.throwIfAborted();
  const session = await source.acquire(signal);
  let inFlight = 0;
  let ended = false;
  /** After a fail-over the pool has to connect anew to find the new primary. */
  let readOnly: Error | undefined;
  if (onLost !== undefined) {
    session.onLost?.((error) => {
      if (!ended) onLost(error);
    });
  }
  const answered = <R>(result: R): R => {
    inFlight--;
    return result;
  };
  const failed = (error: unknown): never => {
    inFlight--;
    if (isReadOnlyServer(error)) readOnly = asError(error);
    throw error;
  };
  const connection: SqlConnection<Dialect> = {
    dialect: source.dialect,
    query<Row>(text: string, values?: readonly unknown[]): Promise<SqlResult<Row>> {
      if (ended) return Promise.reject(endedError('session'));
      inFlight++;
      return session.query(text, values).then(answered, failed) as Promise<SqlResult<Row>>;
    },
  };
  try {
    const restore = await session.commitEach?.();
    const result = await abortable(work(connection), signal);
    ended = true;
    await restore?.();
    session.release(readOnly);
    return result;
  } catch (error) {
    ended = true;
    if (inFlight > 0) session.cancel();
    session.release(asError(error));
    throw error;
  }
}

function checkOptions(work: unknown, options: TransactionOptions): typeof DEFAULT_RETRY {
  functionOption('work', work);
  if (options.isolation !== undefined) choiceOption('isolation', options.isolation, ISOLATION_LEVELS);
  const { retry } = options;
  const chosen =
    typeof retry === 'object'
      ? { retries: DEFAULT_RETRY.retries, ...retry, ...backoffOptions(retry, DEFAULT_RETRY) }
      : DEFAULT_RETRY;
  const retries = typeof retry === 'number' ? retry : chosen.retries;
  const minMs = numberOption('retry.minMs', chosen.minMs);
  return {
    retries: integerOption(typeof retry === 'number' ? 'retry' : 'retry.retries', retries),
    minMs,
    maxMs: numberOption('retry.maxMs', chosen.maxMs, { min: minMs }),
  };
}

async function attempt<T>(
  source: SessionSource,
  work: (tx: SqlTransaction<Dialect>) => Promise<T>,
  options: TransactionOptions,
): Promise<T> {
  const { signal } = options;
  signal?.throwIfAborted();
  const session = await source.acquire(signal);
  const transaction = new Transaction(source.dialect, session, options.readOnly === true);
  try {
    await abortable(
      transaction.own(() => session.begin(options)),
      signal,
    );
    const result = await abortable(work(new SavepointTransaction(transaction)), signal);
    signal?.throwIfAborted();
    await transaction.commit(signal);
    return result;
  } catch (error) {
    await transaction.abandon(error);
    throw error;
  }
}

/**
 * A transaction on a session, which it gives back exactly once: after COMMIT, after ROLLBACK, or broken.
 *
 * A connection is broken, and never goes back to a pool, when COMMIT or ROLLBACK failed, when it was given up while a
 * statement was under way (what the server does on it is then unknown), or when its server has become read-only: after a
 * fail-over the pool must connect anew to find the new primary.
 */
class Transaction implements TransactionBody {
  #inFlight = 0;
  #ended = false;
  /** The first error inside that no savepoint undid: PostgreSQL answers nothing but errors from then on. */
  #failure: unknown;
  /** Set once there is nothing left to commit: further statements could run outside of the transaction. */
  #undone = false;
  /** Why the connection was lost, as the server or the driver said. */
  #lost: Error | undefined;
  /** Why the connection must not be used again, although it works. */
  #unusable: Error | undefined;

  constructor(
    readonly dialect: Dialect,
    readonly session: Session,
    private readonly readOnly: boolean,
  ) {
    session.onLost?.((error) => {
      this.#lost = error;
    });
  }

  async query<Row>(text: string, values?: readonly unknown[]): Promise<SqlResult<Row>> {
    if (this.#ended) throw endedError('transaction');
    if (this.#undone) throw new TransactionAbortedError(this.#failure);
    try {
      return (await this.own(() => this.session.query(text, values))) as SqlResult<Row>;
    } catch (error) {
      this.#failure ??= error;
      if (!this.readOnly && isReadOnlyServer(error)) this.#unusable = asError(error);
      if (await this.session.undoneBy(error)) this.#undone = true;
      throw error;
    }
  }

  /** Runs a statement and knows, while it runs, that it does. */
  async own<T>(statement: () => Promise<T>): Promise<T> {
    this.#inFlight++;
    try {
      return await statement();
    } finally {
      this.#inFlight--;
    }
  }

  async commit(signal: AbortSignal | undefined): Promise<void> {
    if (this.#undone) throw new TransactionAbortedError(this.#failure);
    // The server rolled back when it lost the connection, so the outcome is known.
    if (this.#lost !== undefined) throw this.#lost;
    this.#ended = true;
    let command: string | undefined;
    try {
      command = await abortable(this.session.commit(), signal);
    } catch (error) {
      this.session.release(asError(error));
      throw isDefiniteCommitFailure(error) ? error : new UnknownOutcomeError(error);
    }
    this.session.release(this.#unusable);
    // PostgreSQL answers the COMMIT of an aborted transaction with the tag ROLLBACK and no error.
    if (command === 'ROLLBACK') throw new TransactionAbortedError(this.#failure);
  }

  /** Rolls back what has not ended yet. Never throws: the error that led here is what counts. */
  async abandon(reason: unknown): Promise<void> {
    if (this.#ended) return;
    this.#ended = true;
    if (this.#inFlight > 0) {
      this.session.cancel();
      this.session.release(asError(reason));
      return;
    }
    try {
      await this.session.rollback();
    } catch (error) {
      this.session.release(asError(error));
      return;
    }
    this.session.release(this.#unusable);
  }

  async savepoint<T>(name: string, work: () => Promise<T>): Promise<T> {
    const failureBefore = this.#failure;
    await this.query(`savepoint ${name}`);
    try {
      const result = await work();
      await this.query(`release savepoint ${name}`);
      return result;
    } catch (error) {
      if (await this.#undo(name)) this.#failure = failureBefore;
      throw error;
    }
  }

  /** Undoes a savepoint, where there still is a transaction to undo it in. Never throws, as `abandon`. */
  async #undo(savepoint: string): Promise<boolean> {
    if (this.#ended || this.#undone) return false;
    try {
      await this.own(() => this.session.query(`rollback to savepoint ${savepoint}`));
      await this.own(() => this.session.query(`release savepoint ${savepoint}`));
      return true;
    } catch {
      this.#undone = true;
      return false;
    }
  }
}

function endedError(what: 'session' | 'transaction'): TransactionMisuseError {
  return new TransactionMisuseError(
    'TRANSACTION_ENDED',
    `a statement came after the end of its ${what} and was not run; is an await missing?`,
  );
}
