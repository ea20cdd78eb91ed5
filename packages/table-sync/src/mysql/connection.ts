/** A connection to the source. Every wait has a deadline, and every value is read as text. */
import type { Duplex } from 'node:stream';
import {
  abortable,
  DeadlineError,
  deferred,
  InvalidOptionError,
  type LinkedSignal,
  type Runtime,
} from '@quorate/runtime';

/** The values of a row. Only columns of bytes come as such. */
export type Values = readonly (string | Buffer | null)[];

interface Statement {
  readonly sql: string;
  readonly rowsAsArray: true;
  readonly nestTables: false;
}

interface Emitter {
  on(event: string, listener: (value: never) => void): unknown;
}

/** The parts of `mysql2`'s connection with callbacks that are used here. */
interface Driver extends Emitter {
  readonly config: { compress?: boolean; ssl?: unknown };
  /** Undocumented. With TLS it is the secure socket, from version 3.14.4 on. */
  readonly stream: Duplex;
  query(statement: Statement): Emitter;
  execute(statement: Statement, values: readonly unknown[]): Emitter;
  unprepare(statement: Statement): unknown;
  pause(): void;
  resume(): void;
  destroy(): void;
}

/** The limits of a connection. */
export interface ConnectionLimits {
  readonly runtime: Runtime;
  readonly timeoutMs: number;
  /** A failure of the connection aborts this, and the abort closes the connection. */
  readonly ending: Pick<LinkedSignal, 'signal' | 'abort'>;
}

/** The most rows and bytes that are taken from the server at a time. */
export interface PageSize {
  readonly rows: number;
  readonly bytes: number;
}

const WHOLE_ANSWER: PageSize = { rows: Infinity, bytes: Infinity };
/** A server allows 16,382 prepared statements over all its clients. */
const KEPT_STATEMENTS = 64;
/** Longer waits for a table's lock would keep a migration waiting behind the locks that a snapshot has already. */
const LOCK_WAIT_SECONDS = 1;

/** The approximate size of a row. */
export function bytesOf(row: Values): number {
  let bytes = 0;
  for (const value of row) bytes += 16 + (value?.length ?? 0);
  return bytes;
}

/** A connection that runs one statement at a time. */
export class SourceConnection {
  /** The time at which its last statement ended. Undefined while one runs, and after its socket was taken. */
  idleSince: number | undefined;
  /** The texts of its prepared statements, the least recently used first. */
  readonly #prepared = new Set<string>();

  private constructor(
    private readonly driver: Driver,
    private readonly limits: ConnectionLimits,
  ) {}

  /** Connects, and replaces every default of the server and the client that could change a row or a snapshot. */
  static async open(connect: () => unknown, limits: ConnectionLimits): Promise<SourceConnection> {
    const { ending, timeoutMs } = limits;
    ending.signal.throwIfAborted();
    const connecting = Promise.resolve(connect()).then((given) => adopt(given, limits));
    const connection = new SourceConnection(
      await waitFor(connecting, 'connecting to the source', limits),
      limits,
    );
    const seconds = Math.ceil(timeoutMs / 1_000);
    await connection.query(`set names utf8mb4, time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO', autocommit = 1,
      completion_type = 0, sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_quote_show_create = 1,
      lock_wait_timeout = ${LOCK_WAIT_SECONDS}, wait_timeout = ${seconds + 1}, net_write_timeout = ${2 * seconds}
      /*!80000 , max_execution_time = 0 */ /*M! , max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0 */`);
    await connection.query('set session transaction isolation level repeatable read, read only');
    const [[probe] = []] = await connection.query(`select hex('😀')`);
    if (probe !== 'F09F9880')
      throw new InvalidOptionError('connect', 'another charset', 'a connection with the charset utf8mb4');
    return connection;
  }

  /** Resolves with all rows of a statement, as texts. */
  async query(sql: string, values?: readonly unknown[]): Promise<(string | null)[][]> {
    const rows: (string | null)[][] = [];
    for await (const page of this.pages(sql, values, WHOLE_ANSWER))
      for (const row of page) rows.push(row.map((value) => (value === null ? null : String(value))));
    return rows;
  }

  /** Yields the rows of a statement. The next page is read while the caller has one. A caller that stops early must end the session. */
  async *pages(
    sql: string,
    values: readonly unknown[] | undefined,
    size: PageSize,
  ): AsyncGenerator<Values[]> {
    const { driver, limits } = this;
    limits.ending.signal.throwIfAborted();
    this.idleSince = undefined;
    const answer = { page: [] as Values[], bytes: 0, isOver: false, error: undefined as Error | undefined };
    let ready = deferred();
    const command = this.#send(sql, values);
    command.on('result', (row: unknown) => {
      if (!Array.isArray(row)) return;
      answer.bytes += bytesOf(row);
      if (answer.page.push(row) < size.rows && answer.bytes < size.bytes) return;
      driver.pause();
      ready.resolve();
    });
    const end = (error?: Error): void => {
      answer.error ??= error;
      answer.isOver = true;
      ready.resolve();
    };
    command.on('error', end);
    command.on('end', () => end());
    for (;;) {
      await waitFor(ready.promise, 'a statement on the source', limits);
      const { page, isOver, error } = answer;
      if (isOver) this.idleSince = limits.runtime.monotonic();
      if (error !== undefined) throw error;
      Object.assign(answer, { page: [], bytes: 0 });
      ready = deferred();
      driver.resume();
      if (page.length > 0) yield page;
      if (isOver) return;
    }
  }

  /** Takes the socket from the driver, for a command that the driver does not know. */
  takeSocket(): Duplex {
    const { config, stream } = this.driver;
    if (Boolean(config.ssl) && !('encrypted' in stream))
      throw new InvalidOptionError(
        'connect',
        'an older version',
        'a connection of mysql2 3.14.4 or later, to read the log over TLS',
      );
    this.idleSince = undefined;
    return stream.removeAllListeners('data');
  }

  #send(sql: string, values: readonly unknown[] | undefined): Emitter {
    const statementOf = (text: string): Statement => ({ sql: text, rowsAsArray: true, nestTables: false });
    if (values === undefined) return this.driver.query(statementOf(sql));
    this.#prepared.delete(sql);
    for (const oldest of this.#prepared) {
      if (this.#prepared.size < KEPT_STATEMENTS) break;
      this.#prepared.delete(oldest);
      this.driver.unprepare(statementOf(oldest));
    }
    this.#prepared.add(sql);
    return this.driver.execute(statementOf(sql), values);
  }
}

/** Ties the user's connection to the session. That also closes one that arrives too late. */
function adopt(given: unknown, { ending }: ConnectionLimits): Driver {
  const { connection = given } = Object(given) as { readonly connection?: unknown };
  const driver = Object(connection) as Driver;
  if (typeof (driver as Partial<Driver>).stream?.destroy !== 'function')
    throw new InvalidOptionError(
      'connect',
      typeof given,
      'a function that returns a new connection of mysql2, not a pool',
    );
  const close = (): void => {
    driver.destroy();
    driver.stream.destroy();
  };
  driver.on('error', (error: Error) => ending.abort(error));
  if (ending.signal.aborted) close();
  else ending.signal.addEventListener('abort', close, { once: true });
  if (driver.config.compress === true)
    throw new InvalidOptionError('connect', 'compress: true', 'a connection without compression');
  Object.assign(driver.config, {
    typeCast: true,
    namedPlaceholders: false,
    queryFormat: undefined,
    supportBigNumbers: true,
    bigNumberStrings: true,
  });
  return driver;
}

/** Waits for the server. Silence ends the session. */
async function waitFor<T>(work: Promise<T>, what: string, limits: ConnectionLimits): Promise<T> {
  const { runtime, timeoutMs, ending } = limits;
  const timer = runtime.setTimer(timeoutMs, () => ending.abort(new DeadlineError(timeoutMs, what)));
  try {
    return await abortable(work, ending.signal);
  } finally {
    timer.cancel();
  }
}
