import { AsyncResource } from 'node:async_hooks';
import { abortable, asError, onAbort } from '@quorate/runtime';
import type { ServerDialect, SqlConnection, SqlDatabase, SqlResult, SqlRow } from '@quorate/sql';
import { aroundDirectCall, enclosingWork } from '@quorate/sql/internal';

/** One connection, held across several calls. The first of `release` and `end` counts; later statements are refused. */
export class HeldSession implements SqlConnection {
  /** A statement that undoes our settings before the pool gets the connection back. */
  reset: string | undefined;
  /** Its place in the pool, if it has one, for the work of its branch. */
  enclosing: readonly object[] = [];
  #inFlight = 0;
  #unwatch: (() => void) | undefined;

  /** Resolving `given` or aborting `request` ends the session of the database, and `over` follows. */
  constructor(
    private readonly connection: SqlConnection,
    private readonly request: AbortController,
    private readonly given: PromiseWithResolvers<void>,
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

/** A caller that waits for a connection. */
interface Waiter {
  /** A nested branch begins inside the work of another transaction, and an inner one inside a branch of this participant. */
  readonly kind: 'recovery' | 'inner branch' | 'nested branch' | 'branch';
  readonly session: PromiseWithResolvers<HeldSession>;
  /** Makes its request to the pool, in the async context of its call. */
  readonly ask: () => void;
  request?: AbortController | undefined;
}

/**
 * The connections of one participant. Each caller asks the pool for one connection, and whichever arrives goes to the head of the
 * queue: two transactions that got the connections of two pools in opposite orders could wait for each other.
 *
 * Branches run the user's code, so together they leave a connection free. Nested and inner ones may take it, because the
 * transactions around them may have all others. Inner ones go ahead, since the rest of the queue may wait for their outer branch.
 * Recovery goes first of all: the branches that queue for the pool may all wait for a row that only recovery can free.
 */
export class SessionQueue {
  readonly #waiting: Waiter[] = [];
  /** The places that its branches have in the pool. */
  readonly #places = new WeakSet<object>();

  constructor(readonly db: SqlDatabase) {}

  /** Takes a connection for a branch. If `signal` aborts, the statement in flight is cancelled and the connection ends. */
  hold(signal: AbortSignal, timeoutMs?: number): Promise<HeldSession> {
    const around = enclosingWork();
    if (around.length === 0) return this.#take(signal, 'branch', timeoutMs);
    return this.#take(
      signal,
      around.some((place) => this.#places.has(place)) ? 'inner branch' : 'nested branch',
    );
  }

  /** Runs statements of recovery on the next connection that is free. */
  async first<T>(signal: AbortSignal | undefined, work: (session: HeldSession) => Promise<T>): Promise<T> {
    const session = await this.#take(signal, 'recovery');
    try {
      return await work(session);
    } finally {
      await session.release();
    }
  }

  async #take(
    signal: AbortSignal | undefined,
    kind: Waiter['kind'],
    timeoutMs?: number,
  ): Promise<HeldSession> {
    signal?.throwIfAborted();
    const waiter: Waiter = {
      kind,
      session: Promise.withResolvers(),
      ask: AsyncResource.bind(() => this.#request(waiter, timeoutMs)),
    };
    this.#waiting.splice(this.#positionOf(kind), 0, waiter);
    waiter.ask();
    const ignore = onAbort(signal, () => {
      if (!this.#remove(waiter)) return;
      waiter.request?.abort(signal?.reason);
      waiter.session.reject(asError(signal?.reason));
    });
    return (await waiter.session.promise.finally(ignore)).endWith(signal);
  }

  #positionOf(kind: Waiter['kind']): number {
    if (kind === 'recovery') return 0;
    if (kind !== 'inner branch') return this.#waiting.length;
    return this.#waiting.findLastIndex((one) => one.kind === 'recovery' || one.kind === kind) + 1;
  }

  #request(waiter: Waiter, timeoutMs: number | undefined): void {
    const request = new AbortController();
    waiter.request = request;
    const given: PromiseWithResolvers<void> = Promise.withResolvers();
    const ownerOf = (): Waiter | undefined => this.#waiting.find((one) => one.request === request);
    const hand = async (connection: SqlConnection): Promise<void> => {
      // `over` is not set yet where the database calls this at once.
      await Promise.resolve();
      const owner = ownerOf();
      if (owner === undefined) return;
      const session = new HeldSession(connection, request, given, over);
      if (waiter.kind === 'branch') session.enclosing = enclosingWork();
      for (const place of session.enclosing) this.#places.add(place);
      this.#receiver(owner).session.resolve(session);
      await abortable(given.promise, request.signal);
    };
    const options = { signal: request.signal };
    const over: Promise<void> = this.db
      .session(hand, waiter.kind === 'branch' ? aroundDirectCall(options, timeoutMs) : options)
      .catch((error: unknown) => {
        // The holder of a session learns of a failure from its next statement.
        const owner = ownerOf();
        if (owner !== undefined && this.#remove(owner)) owner.session.reject(error);
      });
  }

  /** Takes the head out of the queue, for the connection for which `owner` has asked. `owner` then needs another request. */
  #receiver(owner: Waiter): Waiter {
    const next = this.#waiting.shift() ?? owner;
    if (next.kind === owner.kind) {
      owner.request = next.request;
    } else {
      next.request?.abort(new Error('another connection came first'));
      owner.ask();
    }
    return next;
  }

  #remove(waiter: Waiter): boolean {
    const at = this.#waiting.indexOf(waiter);
    if (at >= 0) this.#waiting.splice(at, 1);
    return at >= 0;
  }
}
