// Errors of the driver, recognised by their shape: this package loads no driver, and Mongoose may bring a copy of its own.

const BAD_VALUE = 2;
const CONFLICTING_OPERATION = 117;
const DUPLICATE_KEY = 11_000;
const WRITE_CONFLICT = 112;
const NO_SUCH_TRANSACTION = 251;

/** The number by which the server names an error. */
export function serverCode(error: unknown): number | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  return typeof code === 'number' ? code : undefined;
}

/** Whether a write met a unique index. Inside a transaction, the server has then aborted the whole transaction. */
export function isDuplicateKey(error: unknown): boolean {
  return serverCode(error) === DUPLICATE_KEY;
}

/** Whether the server or the driver gave an error this label. */
export function hasLabel(error: unknown, label: string): boolean {
  const labels = (error as { errorLabels?: unknown } | null | undefined)?.errorLabels;
  return Array.isArray(labels) && labels.includes(label);
}

/** Whether a transaction did not commit, and may succeed when it runs again from its start. */
export function isTransient(error: unknown): boolean {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  return (
    code === 'TRANSACTION_CONFLICT' ||
    hasLabel(error, 'TransientTransactionError') ||
    isLostConnection(error) ||
    isBufferTimeout(error)
  );
}

/**
 * When a server dies, the driver labels only the error of the first connection. The statements on its other connections, and those
 * that wait for one, get no label. A bulk write wraps that error. A commit's error must pass {@link leavesCommitOpen} first.
 */
function isLostConnection(error: unknown): boolean {
  const { errorResponse = error } = Object(error) as { errorResponse?: unknown };
  return (
    /^(MongoNetworkError|MongoPoolClearedError|PoolClearedOnNetworkError):/.test(textOf(errorResponse)) &&
    !hasLabel(error, 'UnknownTransactionCommitResult')
  );
}

/** Mongoose holds operations back while there is no primary, by default for less time than an election takes. */
function isBufferTimeout(error: unknown): boolean {
  return /^MongooseError: .* buffering timed out/.test(textOf(error));
}

/** Whether two statements have both tried to begin one transaction. */
export function isDoubleStart(error: unknown): boolean {
  return serverCode(error) === CONFLICTING_OPERATION;
}

/** Whether a statement named an index that does not exist. */
export function isMissingIndex(error: unknown): boolean {
  return serverCode(error) === BAD_VALUE && textOf(error).includes('hint provided does not correspond');
}

/** Whether the client has stopped looking for servers. */
export function isTopologyClosed(error: unknown): boolean {
  return textOf(error).startsWith('MongoTopologyClosedError:');
}

function textOf(error: unknown): string {
  const { name, message } = Object(error) as { name?: unknown; message?: unknown };
  return `${String(name)}: ${String(message)}`;
}

/**
 * Whether a commit that failed in this way may have taken effect. The driver sends a commit twice, and gives no label if it finds
 * no server or connection for the second time.
 */
export function leavesCommitOpen(error: unknown): boolean {
  const name = String((error as { name?: unknown } | null | undefined)?.name);
  return (
    hasLabel(error, 'UnknownTransactionCommitResult') ||
    /ServerSelection|Network|Pool|WaitQueue|OperationTimeout/.test(name)
  );
}

/** Whether a transaction wrote a document that another has written since its snapshot, or has not committed yet. */
export function isWriteConflict(error: unknown): boolean {
  return serverCode(error) === WRITE_CONFLICT;
}

/** Whether a statement found that the server had aborted its transaction. */
export function isAborted(error: unknown): boolean {
  return serverCode(error) === NO_SUCH_TRANSACTION;
}
