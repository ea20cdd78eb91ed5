// Processes and their way to the database, in virtual time.
//
// The clock stands still while the server works. It moves on when every statement has its result or waits for a lock, so a busy
// machine changes nothing, and a seed replays. The seed decides how long each statement and each answer travels.
import { setMaxListeners } from 'node:events';
import { abortable, type Runtime, sleep, systemRuntime, type Timer } from '@quorate/runtime';
import { SerialQueue, settleWithin } from '@quorate/runtime/internal';
import type { VirtualRuntime } from '@quorate/runtime/virtual';
import {
  createDatabase,
  type Dialect,
  isRetryable,
  type Session,
  type SqlDatabase,
  type StatementResult,
} from '@quorate/sql';
import { beginStatements, sqlConnection } from '@quorate/sql/internal';
import { type MemoryStore, memoryStore } from '@quorate/tcc-saga';
import type { Connection, Server } from './race-servers.js';

/** A process whose timers and answers come late while it is blocked, and never once it is killed. */
export class Process {
  readonly runtime: Runtime;
  readonly #life = new AbortController();
  readonly death = this.#life.signal;
  #blockedUntilMs = 0;

  constructor(clock: VirtualRuntime) {
    const setTimer = (delayMs: number, run: () => void): Timer => {
      const fire = (): void => {
        if (this.death.aborted) return;
        if (this.isBlocked) timer = clock.setTimer(this.#blockedUntilMs - clock.now(), fire);
        else run();
      };
      let timer = clock.setTimer(delayMs, fire);
      return { cancel: () => timer.cancel() };
    };
    this.runtime = { ...clock, setTimer };
    setMaxListeners(0, this.death);
  }

  get isBlocked(): boolean {
    return this.runtime.now() < this.#blockedUntilMs;
  }

  block(forMs: number): void {
    this.#blockedUntilMs = this.runtime.now() + forMs;
  }

  kill(): void {
    this.#life.abort(new Error('the process is dead'));
  }
}

/** A session's end on the server. It gets a connection with its first statement. */
interface Socket {
  connection?: Connection;
}

interface Statement {
  readonly socket: Socket;
  readonly done: Promise<unknown>;
  readonly answer: () => void;
  isDone: boolean;
}

/** The real time after which the server is asked whether a statement waits for a lock. */
const ASK_MS = 4;

export class Network {
  statements = 0;
  refills = 0;
  readonly #clock: VirtualRuntime;
  readonly #server: Server | undefined;
  readonly #memory: MemoryStore;
  readonly #travelMs: (isInTransaction: boolean) => number;
  #atServer: Statement[] = [];
  #sessions = 0;

  /** Without a server, the processes share a store in memory. */
  constructor(
    clock: VirtualRuntime,
    server: Server | undefined,
    travelMs: (isInTransaction: boolean) => number,
  ) {
    this.#clock = clock;
    this.#server = server;
    this.#memory = memoryStore({ runtime: clock });
    this.#travelMs = travelMs;
  }

  /** Lets time pass until `work` has settled and all sessions have ended. */
  async run<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([work]).then(() => (isSettled = true));
    const isOver = (): boolean => isSettled && this.#sessions === 0;
    while (!isOver()) {
      const known = this.statements;
      await this.#clock.runUntil(() => isOver() || this.statements > known);
      await this.#untilServerRests();
    }
    return work;
  }

  databaseOf(process: Process): SqlDatabase<Dialect> | MemoryStore {
    const [server, { runtime }] = [this.#server, process];
    if (server === undefined)
      return this.#memory.behind(async (_what, access) => {
        await sleep(runtime, 1 + this.#travelMs(false));
        return access().finally(() => sleep(runtime, this.#travelMs(false)));
      });
    const acquire = (): Promise<Session> => Promise.resolve().then(() => this.#session(server, process));
    async function run(text: string, values?: readonly unknown[]): Promise<StatementResult> {
      const session = await acquire();
      return session.query(text, values).finally(() => session.release());
    }
    return createDatabase({ dialect: server.dialect, single: false, acquire, run }, { runtime });
  }

  #session(server: Server, { runtime, death }: Process): Session {
    death.throwIfAborted();
    const [clock, { dialect }, turns, socket] = [this.#clock, server, new SerialQueue(), {} as Socket];
    let transaction: { readonly idleTimeoutMs: number | undefined } | undefined;
    let idle: Timer | undefined;
    let isClosed = false;

    const close = (): void => {
      if (isClosed) return;
      isClosed = true;
      death.removeEventListener('abort', close);
      void turns.run(async () => {
        await sleep(clock, 0);
        // SQLite refuses a rollback if the transaction has not begun.
        if (transaction !== undefined) await this.#execute(server, socket, 'rollback').catch(() => undefined);
        if (socket.connection !== undefined) server.idle.push(socket.connection);
        this.#sessions--;
      });
    };
    const deliver = async (text: string, values?: readonly unknown[]): Promise<StatementResult> => {
      const isInside = transaction !== undefined && socket.connection !== undefined;
      await sleep(clock, Number(!isInside) + this.#travelMs(isInside));
      if (isClosed) throw Object.assign(new Error('the connection is closed'), { code: 'ECONNRESET' });
      idle?.cancel();
      try {
        return await this.#execute(server, socket, text, values);
      } finally {
        if (text === 'commit' || text === 'rollback') transaction = undefined;
        if (transaction?.idleTimeoutMs !== undefined) idle = clock.setTimer(transaction.idleTimeoutMs, close);
      }
    };
    const connection = sqlConnection(dialect, (text, values) =>
      abortable(
        turns
          .run(() => deliver(text, values))
          .finally(() => sleep(runtime, this.#travelMs(transaction !== undefined))),
        death,
      ),
    );
    this.#sessions++;
    death.addEventListener('abort', close);
    return {
      query: (text, values) => connection.query(text, values),
      async begin({ idleTimeoutMs, ...options }) {
        transaction = { idleTimeoutMs };
        for (const text of dialect === 'sqlite' ? ['begin'] : beginStatements(dialect, options))
          await connection.query(text);
      },
      commit: async () => (await connection.query('commit')).command,
      rollback: () => connection.query('rollback').then(() => undefined),
      undoneBy: (error) => dialect === 'mysql' && isRetryable(error),
      cancel: () => undefined,
      release: close,
    };
  }

  #execute(
    server: Server,
    socket: Socket,
    text: string,
    values?: readonly unknown[],
  ): Promise<StatementResult> {
    const run = async (): Promise<StatementResult> => {
      socket.connection ??= server.idle.pop() ?? (await server.connect());
      return socket.connection.run(this.#clock.now(), text, values);
    };
    return new Promise((resolve) => {
      const result = run();
      const done = Promise.allSettled([result]).then(() => (statement.isDone = true));
      const statement: Statement = { socket, done, isDone: false, answer: () => resolve(result) };
      this.#atServer.push(statement);
      this.statements++;
      if (/saga_instance_(?:refill\(\$1|store[^]*saga_instance_claim)/.test(text)) this.refills++;
    });
  }

  /** Passes the results on in the order of their statements, whichever came first in real time. */
  async #untilServerRests(): Promise<void> {
    const open = (): Statement[] => this.#atServer.filter(({ isDone }) => !isDone);
    const newest = this.#atServer.at(-1);
    for (
      let waits = newest?.isDone === false && this.#server?.dialect !== 'sqlite';
      open().length > 0;
      waits = true
    ) {
      if (waits) await settleWithin(systemRuntime, ASK_MS, Promise.race(open().map(({ done }) => done)));
      const ids = open().map(({ socket }) => socket.connection?.id ?? 0);
      if (ids.length > 0 && (await this.#server?.areBlocked(ids)) === true) break;
    }
    for (const { isDone, answer } of this.#atServer) if (isDone) answer();
    this.#atServer = open();
  }
}
