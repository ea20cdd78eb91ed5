/**
 * Reserves a connection of `postgres` 3.
 *
 * That version's own `reserve` cannot be used. After the connection has closed, it sends statements to the pool's next user of
 * that connection, and puts a dead connection back. It also loses callers that wait while a connection closes. So the connection
 * is taken as the driver's `begin` takes it: by the hook `onexecute` of a statement.
 */
import { abortable, systemRuntime } from '@quorate/runtime';

/** The driver's own object for a connection. It lives on when its socket is replaced. */
interface Connection {
  /** Called in place of giving the connection to the pool when it is idle. `release` keeps it so after a transaction. */
  reserved: ((() => void) & { release: boolean }) | null;
  onclose: ((error: Error) => void) | null;
  execute(query: object): unknown;
  terminate(): void;
}

/** A statement, which is sent when it is first awaited. */
interface Query<Result> extends PromiseLike<Result> {
  cancel(): void;
}

/** The `sql` of the driver. */
interface Client<Result> {
  unsafe(text: string, values?: never[], options?: object): Query<Result>;
}

/** A connection for one user. */
export interface Reserved<Result> {
  unsafe(text: string, values?: never[]): Query<Result>;
  release(): void;
  /** Closes the connection, and leaves its place in the pool to a new one. */
  destroy(error: Error): void;
}

const ADMIN_SHUTDOWN = '57P01';

/** Statements of version 4 have a member `connection`. Nothing is sent. */
export function isVersion3(sql: Client<unknown>): boolean {
  const { options } = sql as { readonly options?: object };
  return options !== undefined && 'max_pipeline' in options && !('connection' in sql.unsafe(''));
}

/** See the top of this file. */
export async function reserve<Result>(sql: Client<Result>): Promise<Reserved<Result>> {
  const lost = new AbortController();
  const connection = await take(sql, lost);
  const { onclose } = connection;
  let last: Promise<unknown> = Promise.resolve();

  /** Statements take turns, because the driver asks for the types of a statement's parameters before it sends them. */
  function unsafe(text: string, values: never[] = [], before?: () => void): Query<Result> {
    const query = sql.unsafe(text, values) as Query<Result> & { reject(error: unknown): void };
    const send = async (): Promise<void> => {
      try {
        lost.signal.throwIfAborted();
        before?.();
        connection.execute(query);
        await abortable(Promise.resolve(query), lost.signal);
      } catch (error) {
        query.reject(error);
      }
    };
    return Object.assign(query, { handler: () => (last = last.then(send)) });
  }

  return {
    unsafe,
    release() {
      // The driver gives the connection to the pool at the end of its next statement.
      const free = (): void => void Object.assign(connection, { reserved: null, onclose: null });
      unsafe('', [], free).then(undefined, () => undefined);
    },
    destroy(error) {
      if (lost.signal.aborted) return;
      lost.abort(error);
      // Text that the driver has not written yet would stay in its buffer, and spoil the next connection.
      const terminate = (): void => {
        if (connection.onclose === onclose) connection.terminate();
      };
      systemRuntime.setTimer(1, terminate, { keepAlive: true });
    },
  };
}

async function take(sql: Client<unknown>, lost: AbortController): Promise<Connection> {
  for (let attempt = 1; ; attempt++) {
    const taken: Connection[] = [];
    const onexecute = (connection: Connection): boolean => {
      taken.push(connection);
      connection.reserved = Object.assign(() => undefined, { release: true });
      connection.onclose = (error) => {
        lost.abort(error);
      };
      // The pool takes the connection for full, and sends it nothing more.
      return false;
    };
    try {
      await sql.unsafe('', [], { onexecute });
    } catch (error) {
      // A new connection repeats the last error of the one that it replaces.
      const isEcho = taken.length === 0 && (error as { readonly code?: unknown }).code === ADMIN_SHUTDOWN;
      if (attempt > 1 || !isEcho) throw error;
    }
    // The driver skips the hook on a connection that has too many statements waiting.
    if (taken[0] !== undefined) return taken[0];
  }
}
