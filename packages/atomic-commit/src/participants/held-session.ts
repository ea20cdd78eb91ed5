import { abortable, asError, type Deferred, deferred, onAbort } from '@quorate/runtime';
import type { ServerDialect, SqlConnection, SqlDatabase, SqlResult, SqlRow } from '@quorate/sql';

/** One connection, held across several calls. The first of `release` and `end` counts; later statements are refused. */
export class HeldSession implements SqlConnection {
  /** A statement that undoes our settings before the pool gets the connection back. */
  reset: string | undefined;
  #inFlight = 0;
  #unwatch: (() => void) | undefined;

  /** Resolving `given` or aborting `request` ends the session of the database, and `over` follows. */
  constructor(
    private readonly connection: SqlConnection,
    private readonly request: AbortController,
    private readonly given: Deferred<void>,
    private readonly over: Promise<void>,
  ) {}

  get dialect(): ServerDialect {
    return this.connection.dialect;
  }

  get quorateSchema(): string | undefined {
    return this.connection.quorateSchema;
  }

  /** Whether a statement is in flight. */
  get busy(): boolean {
    return this.#inFlight > 0;
  }

  /** Rejects as soon as the session is ended, also on a connection that will never answer. */
  async query<Row = SqlRow>(...statement: Parameters<SqlConnection['query']>): Promise<SqlResult<Row>> {
    this.request.signal.throwIfAborted();
    this.#inFlight++;
    try {
      return await abortable(this.connection.query<Row>(...statement), this.request.signal);
    } finally {
      this.#inFlight--;
    }
  }

  /** Runs the last statements: the connection goes back to its pool if they succeed, and is ended if they fail. */
  async last<T>(work: () => Promise<T>): Promise<T> {
    try {
      const result = await work();
      await this.release();
      return result;
    } catch (error) {
      await this.end(error);
      throw error;
    }
  }

  /** Gives the connection back to its pool. Never rejects. */
  async release(): Promise<void> {
    const { reset } = this;
    this.reset = undefined;
    if (reset !== undefined) await this.query(reset).catch((error: unknown) => this.end(error));
    this.#unwatch?.();
    this.given.resolve();
    return this.over;
  }

  /** Cancels the statement in flight, and ends the connection with all that is left on it. Never rejects. */
  end(reason: unknown): Promise<void> {
    this.#unwatch?.();
    this.request.abort(asError(reason));
    return this.over;
  }

  /** Ends the connection if `signal` aborts while it is held. */
  endWith(signal: AbortSignal | undefined): this {
    this.#unwatch = onAbort(signal, () => void this.end(signal?.reason));
    return this;
  }
}

/**
 * The connections of one participant. Recovery goes first: the branches that queue for the pool may all wait for a row that
 * only recovery can free. Each caller asks the pool for one connection, and whichever arrives goes to the head of the queue.
 */
export class SessionQueue {
  readonly #waiting: Deferred<HeldSession>[] = [];
  /** One request to the pool for each caller that waits, the oldest first. */
  readonly #requests = new Set<AbortController>();

  constructor(readonly db: SqlDatabase) {}

  /** Takes a connection for a branch. If `signal` aborts, the statement in flight is cancelled and the connection ends. */
  hold(signal: AbortSignal): Promise<HeldSession> {
    return this.#take(signal, 'push');
  }

  /** Runs statements of recovery on the next connection that is free. */
  async first<T>(signal: AbortSignal | undefined, work: (session: HeldSession) => Promise<T>): Promise<T> {
    const session = await this.#take(signal, 'unshift');
    try {
      return await work(session);
    } finally {
      await session.release();
    }
  }

  async #take(signal: AbortSignal | undefined, queue: 'push' | 'unshift'): Promise<HeldSession> {
    signal?.throwIfAborted();
    const caller = deferred<HeldSession>();
    this.#waiting[queue](caller);
    const own = this.#request();
    const ignore = onAbort(signal, () => {
      if (!this.#waiting.includes(caller)) return;
      this.#waiting.splice(this.#waiting.indexOf(caller), 1);
      const [spare = own] = this.#requests.has(own) ? [own] : this.#requests;
      this.#requests.delete(spare);
      spare.abort(signal?.reason);
      caller.reject(asError(signal?.reason));
    });
    return (await caller.promise.finally(ignore)).endWith(signal);
  }

  #request(): AbortController {
    const request = new AbortController();
    this.#requests.add(request);
    const given = deferred();
    const hand = async (connection: SqlConnection): Promise<void> => {
      // `over` is not set yet where the database calls this at once.
      await Promise.resolve();
      if (!this.#requests.delete(request)) return;
      this.#waiting.shift()?.resolve(new HeldSession(connection, request, given, over));
      await abortable(given.promise, request.signal);
    };
    // The holder of a session learns of a failure from its next statement.
    const over: Promise<void> = this.db.session(hand, { signal: request.signal }).catch((error: unknown) => {
      if (this.#requests.delete(request)) this.#waiting.shift()?.reject(error);
    });
    return request;
  }
}
