import { QuorateError, type QuorateErrorOptions } from '@quorate/runtime';
import { sqlStateOf } from './core/classify.js';

/**
 * The base of this package's own errors. Errors of statements are the driver's and pass through unchanged: ask
 * {@link isUniqueViolation} and its like about them.
 */
export class SqlError extends QuorateError {
  static override readonly brand: string = '@quorate/sql#SqlError';

  /** The SQLSTATE of the error that led here, when the server gave one. */
  readonly sqlState: string | undefined;

  constructor(code: string, message: string, options: QuorateErrorOptions = {}) {
    super(code, message, options);
    this.sqlState = sqlStateOf(options.cause);
  }
}

/**
 * The connection was lost during COMMIT: the transaction took effect or it did not, and this side cannot know.
 * It is never retried here. Look for a trace of the transaction, or make it one that may happen twice.
 * Code `UNKNOWN_OUTCOME`.
 */
export class UnknownOutcomeError extends SqlError {
  static override readonly brand: string = '@quorate/sql#UnknownOutcomeError';

  constructor(cause: unknown) {
    super('UNKNOWN_OUTCOME', 'the connection was lost during COMMIT; whether it took effect is not known', {
      cause,
    });
  }
}

/**
 * The server had already rolled the transaction back, although its work continued as if nothing had happened: an
 * error inside was caught and dropped. Nothing took effect. Let the error pass, or wrap what may fail in a
 * savepoint. Code `TRANSACTION_ABORTED`; `cause` is the first error inside, when there was one.
 */
export class TransactionAbortedError extends SqlError {
  static override readonly brand: string = '@quorate/sql#TransactionAbortedError';

  constructor(cause: unknown) {
    super(
      'TRANSACTION_ABORTED',
      'the server rolled the transaction back after an error that its work caught; nothing took effect',
      cause === undefined ? {} : { cause },
    );
  }
}

/**
 * A transaction was used in a way it cannot be: after its end, from two savepoints at once, or around itself.
 * Codes `TRANSACTION_ENDED`, `SAVEPOINT_BUSY`, `TRANSACTION_NESTED`.
 */
export class TransactionMisuseError extends SqlError {
  static override readonly brand: string = '@quorate/sql#TransactionMisuseError';
}

/**
 * The adapter of a client returned neither rows nor their number, and the result depends on it. Code
 * `ROW_COUNT_MISSING`. The statement ran; roll the transaction back.
 */
export class MissingRowCountError extends SqlError {
  static override readonly brand: string = '@quorate/sql#MissingRowCountError';

  constructor() {
    super(
      'ROW_COUNT_MISSING',
      'the adapter of this client does not say how many rows a statement changed; let its `run` return `rowCount`',
    );
  }
}

export function endedError(what: 'session' | 'transaction'): TransactionMisuseError {
  return new TransactionMisuseError(
    'TRANSACTION_ENDED',
    `a statement came after the end of its ${what} and was not run; is an await missing?`,
  );
}

export function rolledBackError(): TransactionMisuseError {
  return new TransactionMisuseError(
    'TRANSACTION_ENDED',
    'the transaction or a savepoint was rolled back while this call ran, or before it, so the call took no effect; repeat it if needed',
  );
}
