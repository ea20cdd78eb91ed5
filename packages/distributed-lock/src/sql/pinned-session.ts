import { type BackendCall, LockBackendError, LockClosedError } from '@quorate/distributed-lock';
import {
  asError,
  deadline,
  DeadlineError,
  type Deferred,
  deferred,
  onAbort,
  type Runtime,
} from '@quorate/runtime';
import { coalesce, Deadlines } from '@quorate/runtime/internal';
import type { SqlConnection, SqlDatabase } from '@quorate/sql';
import { keptForGood } from '@quorate/sql/internal';
import { warnOfSetback } from './fence-history.js';

/** One thing to do on the session. */
export interface SessionOperation {
  readonly kind: 'lock' | 'lock-shared' | 'unlock' | 'unlock-shared' | 'ping';
  /** The server's id of the lock; empty for a ping. */
  readonly id: string;
  /** The lease that the operation begins or prolongs. */
  readonly leaseMs?: number;
  readonly report?: BackendCall['report'];
}

const PING: SessionOperation = { kind: 'ping', id: '' };

/** How one kind of server handles sessions. */
export interface SessionDialect {
  /** Marks the session with the token. Resolves with the mark that was there before, if any. */
  mark(connection: SqlConnection, token: string): Promise<string | undefined>;
  /** Makes a session that was marked ready for {@link SessionDialect.perform}. */
  prepare?(connection: SqlConnection): Promise<void>;
  /** Undoes that. */
  unprepare?(connection: SqlConnection): Promise<void>;
  /**
   * Makes the server end the session after this long without a statement: nothing else tells the server that a machine
   * has vanished without closing its connections.
   */
  endWhenIdle(connection: SqlConnection, idleMs: number): Promise<void>;
  /** Reads the mark of whatever connection of the server this statement reaches. */
  readMark(connection: SqlConnection): Promise<string | undefined>;
  /**
   * Performs all operations in one statement, each only if the session still has its mark. Resolves with a number for
   * each: 0 if it was refused, 1 or a fence if it was done, `undefined` if it was skipped because the mark is another.
   */
  perform(
    connection: SqlConnection,
    token: string,
    operations: readonly SessionOperation[],
  ): Promise<readonly (number | undefined)[]>;
  /** Lifts the server's fences above `seen`, and resolves with `count` new ones. Only where there are fences. */
  raiseFences?(connection: SqlConnection, seen: number, count: number): Promise<readonly number[]>;
}

/**
 * The one connection on which session locks are taken: opened when it is first needed, kept until it is lost or closed.
 * Operations that come while a statement runs share the next one.
 *
 * The session carries a mark, which every statement checks before it takes or frees a lock. So behind a pooler that hands
 * server connections from client to client, no lock is taken on the session of somebody else.
 */
export class PinnedSession {
  /** Resolves with the number of {@link SessionDialect.perform}, or rejects with what ended the session. */
  readonly run = coalesce((operations: readonly SessionOperation[]) => this.#perform(operations));
  readonly #db: SqlDatabase;
  readonly #dialect: SessionDialect;
  readonly #runtime: Runtime;
  readonly #deadlines: Deadlines;
  readonly #timeoutMs: number;
  readonly #graceMs: number;
  readonly #token: string;
  readonly #onLost: (cause: unknown) => void;
  #open: OpenSession | undefined;
  /** The highest fence that was granted here. */
  #fence = 0;
  #closed = false;

  constructor(
    db: SqlDatabase,
    dialect: SessionDialect,
    {
      runtime,
      timeoutMs,
      graceMs,
    }: { readonly runtime: Runtime; readonly timeoutMs: number; readonly graceMs: number },
    token: string,
    onLost: (cause: unknown) => void,
  ) {
    this.#db = db;
    this.#dialect = dialect;
    this.#runtime = runtime;
    this.#deadlines = new Deadlines(runtime);
    this.#timeoutMs = timeoutMs;
    this.#graceMs = graceMs;
    this.#token = token;
    this.#onLost = onLost;
  }

  /** Returns the connection to the pool if no lock is held on it, and ends it otherwise, or when `signal` aborts. */
  async close(isFree: boolean, signal: AbortSignal | undefined): Promise<void> {
    this.#closed = true;
    const open = this.#open;
    this.#open = undefined;
    if (open === undefined) {
      this.#deadlines.clear();
      return;
    }
    const ignore = onAbort(signal, () => open.lost.abort(signal?.reason));
    try {
      if (!isFree) throw new LockClosedError();
      const connection = await this.#answer(open, open.connection.promise);
      await this.#answer(open, this.#clear(connection));
      open.done.resolve();
    } catch (error) {
      open.lost.abort(error);
    }
    await open.over;
    this.#deadlines.clear();
    ignore();
  }

  async #perform(operations: readonly SessionOperation[]): Promise<readonly number[]> {
    if (this.#closed) throw new LockClosedError();
    const open = (this.#open ??= this.#begin());
    try {
      const connection = (open.ready ??= await this.#answer(open, open.connection.promise));
      const leaseMs = Math.max(...operations.map((operation) => operation.leaseMs ?? 0));
      if (leaseMs > open.idleMs) {
        await this.#answer(open, this.#dialect.endWhenIdle(connection, leaseMs));
        open.idleMs = leaseMs;
      }
      open.locksFromMs ??= this.#runtime.monotonic() + this.#graceMs;
      if (this.#runtime.monotonic() < open.locksFromMs) {
        // The session holds nothing yet, so there is nothing to unlock. The ping keeps it from ending as idle.
        await this.#answer(open, this.#dialect.perform(connection, this.#token, [PING]));
        return operations.map(({ kind }) => (kind === 'ping' ? 1 : 0));
      }
      // Any statement shows that the session lives. A ping is sent only where nothing else is.
      const locking = operations.filter(({ kind }) => kind !== 'ping');
      const sent = locking.length > 0 ? locking : operations.slice(0, 1);
      let results = await this.#answer(open, this.#dialect.perform(connection, this.#token, sent));
      if (results.length !== sent.length || results.includes(undefined)) throw pooledError();
      if (this.#hasFallen(sent, results))
        results = await this.#answer(open, this.#withNewFences(connection, sent, results));
      return operations.map((operation) => results[locking.indexOf(operation)] ?? 1);
    } catch (error) {
      // A statement that failed may have taken its lock. Only the end of the session frees it for certain.
      this.#end(open, error);
      throw error;
    }
  }

  /** Notes the fences of a statement, unless one of them is not above those before: then the server has lost its history. */
  #hasFallen(sent: readonly SessionOperation[], results: readonly (number | undefined)[]): boolean {
    if (this.#dialect.raiseFences === undefined) return false;
    let highest = this.#fence;
    for (const [at, fence = 0] of results.entries()) {
      if (!isGrant(sent[at], fence)) continue;
      if (fence <= this.#fence) return true;
      highest = Math.max(highest, fence);
    }
    this.#fence = highest;
    return false;
  }

  /** Replaces the fences of the locks that a statement took. */
  async #withNewFences(
    connection: SqlConnection,
    sent: readonly SessionOperation[],
    results: readonly (number | undefined)[],
  ): Promise<readonly (number | undefined)[]> {
    const fences = (await this.#dialect.raiseFences?.(connection, this.#fence, sent.length)) ?? [];
    const first = results.findIndex((result, at) => isGrant(sent[at], result));
    warnOfSetback(results[first] ?? 0, this.#fence, sent[first]?.report);
    this.#fence = fences.at(-1) ?? this.#fence;
    return results.map((result, at) => (isGrant(sent[at], result) ? fences[at] : result));
  }

  #begin(): OpenSession {
    const lost = new AbortController();
    const connection = deferred<SqlConnection>();
    const done = deferred();
    const onLost = (error: unknown): void => {
      this.#end(open, error);
    };
    const over = this.#db
      .session(
        async (session) => {
          await this.#mark(session, lost.signal);
          connection.resolve(session);
          await done.promise;
        },
        keptForGood({ signal: lost.signal, onLost }, this.#timeoutMs),
      )
      .catch(onLost);
    const open: OpenSession = { connection, done, lost, over, idleMs: 0, waits: new Set() };
    onAbort(lost.signal, () => {
      for (const giveUp of open.waits) giveUp(asError(lost.signal.reason));
    });
    return open;
  }

  /** Ends a session, and with it all locks that are held on it. */
  #end(open: OpenSession, cause: unknown): void {
    open.lost.abort(asError(cause));
    if (this.#open !== open) return;
    this.#open = undefined;
    this.#onLost(cause);
  }

  /** Waits for an answer while the session lives. It uses no `AbortSignal`: making one costs as much as the statement. */
  #answer<T>({ lost, waits }: OpenSession, answer: Promise<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const timer = this.#deadlines.setTimer(this.#timeoutMs, () => {
        giveUp(new DeadlineError(this.#timeoutMs, 'the session'));
      });
      const end = (): void => {
        timer.cancel();
        waits.delete(giveUp);
      };
      const giveUp = (error: unknown): void => {
        end();
        reject(asError(error));
      };
      waits.add(giveUp);
      answer.then((value) => {
        end();
        resolve(value);
      }, giveUp);
      if (lost.signal.aborted) giveUp(lost.signal.reason);
    });
  }

  async #clear(connection: SqlConnection): Promise<void> {
    await this.#dialect.unprepare?.(connection);
    await this.#dialect.mark(connection, '');
  }

  /** Marks the session, and makes sure that nobody else reaches it. */
  async #mark(connection: SqlConnection, signal: AbortSignal): Promise<void> {
    const before = await this.#dialect.mark(connection, this.#token);
    const shared = await this.#reachedByOthers(connection, signal);
    if (before === undefined && !shared) {
      await this.#dialect.prepare?.(connection);
      return;
    }
    await this.#dialect.mark(connection, '').catch(() => undefined);
    throw pooledError();
  }

  /**
   * Whether a pooler shares the session. While another transaction is open, the session must still be the same, and the
   * transaction must be on another one. A pooler would lend the transaction the server connection of the session, or
   * give the session another one.
   */
  async #reachedByOthers(connection: SqlConnection, signal: AbortSignal): Promise<boolean> {
    const limit = deadline(this.#runtime, this.#timeoutMs / 2, {
      signal,
      what: 'a second connection of the pool',
    });
    try {
      return await this.#db.transaction(
        async (tx) => {
          if ((await this.#dialect.readMark(tx)) === this.#token) return true;
          return (await this.#dialect.readMark(connection)) !== this.#token;
        },
        { signal: limit.signal, retry: 0, idleTimeoutMs: Math.min(this.#timeoutMs, 2 ** 31 - 1) },
      );
    } catch (error) {
      const { code } = error as { readonly code?: unknown };
      if (code !== 'TRANSACTION_NESTED' && !limit.signal.aborted) throw error;
      // If the server does not answer here either, the pool is not at fault: the time limit for beginning a session
      // ends this.
      await this.#dialect.readMark(connection);
      throw new LockBackendError(
        undefined,
        'session locks keep a connection for themselves: hand over a pool of at least two, not a single connection, and one more for each listener. A second one was not free, or did not answer',
        { cause: error },
      );
    } finally {
      limit[Symbol.dispose]();
    }
  }
}

interface OpenSession {
  /** Never settles if the session is lost before it is ready. */
  readonly connection: Deferred<SqlConnection>;
  /** The connection, once it is there. */
  ready?: SqlConnection;
  /** The monotonic time at which the grace period of the session ends. */
  locksFromMs?: number;
  /** Ends the waits for answers. */
  readonly waits: Set<(error: Error) => void>;
  /** Resolving it returns the connection to the pool. */
  readonly done: Deferred<void>;
  /** Aborting it ends the session, or the wait for one. */
  readonly lost: AbortController;
  /** Resolves when the connection is back in the pool, or ended. */
  readonly over: Promise<unknown>;
  /** The longest lease so far: the server ends the session when it is silent for that long. */
  idleMs: number;
}

function isGrant(operation: SessionOperation | undefined, result = 0): boolean {
  return result > 0 && (operation?.kind === 'lock' || operation?.kind === 'lock-shared');
}

function pooledError(): LockBackendError {
  return new LockBackendError(
    undefined,
    'the statements of one session do not reach one session of the server: a pooler in transaction mode, such as ' +
      'PgBouncer, is in between, where clients would hold each other’s session locks. Connect to the server itself, or ' +
      'take lease rows or locks of a transaction',
  );
}
