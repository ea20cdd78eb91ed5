// An SQLite database in virtual time, whose clients can be cut off, and which can go back to an earlier state.
import { outboxSchemaWith } from '@quorate/outbox';
import { migrate, type Dialect, type SqlConnection, type SqlDatabase } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import Database from 'better-sqlite3';

/** The faults of one client. */
export interface Line {
  isCut: boolean;
  /** The next transaction commits, and its answer is lost. */
  losesAnswer: boolean;
}

export interface VirtualDatabase extends Disposable {
  readonly runtime: VirtualRuntime;
  readonly sqlite: Database.Database;
  readonly db: SqlDatabase<Dialect>;
  /** The statements that clients have sent. */
  readonly statements: string[];
  client(line: Line): SqlDatabase<Dialect>;
  /** Returns a function that fails over to a server that has the tables as they are now. */
  readonly standby: (tables: readonly string[]) => () => void;
}

export async function virtualDatabase(startMs: number, seed = 1): Promise<VirtualDatabase> {
  const runtime = createVirtualRuntime({ startMs, seed });
  const sqlite = new Database(':memory:');
  sqlite.function('unixepoch', { varargs: true }, () => (runtime.now() + 0.1) / 1_000);
  const db: SqlDatabase<Dialect> = sqliteDatabase(sqlite, { runtime });
  await migrate(db, outboxSchemaWith({ partitions: 4 }));
  const statements: string[] = [];
  let server = 0;
  const through = <C extends SqlConnection<Dialect>>(line: Line, connection: C): C => {
    const query: C['query'] = (text, ...rest) => {
      if (line.isCut) return Promise.reject(new Error('the line is cut'));
      statements.push(text);
      return connection.query(text.replace('0 as server', `${String(server)} as server`), ...rest);
    };
    return new Proxy(connection, {
      get(target, name) {
        const member: unknown = name === 'query' ? query : Reflect.get(target, name);
        return typeof member === 'function' ? (member.bind(target) as unknown) : member;
      },
    });
  };
  return {
    runtime,
    sqlite,
    db,
    statements,
    client: (line) => ({
      dialect: db.dialect,
      query: (...args) => through(line, db).query(...args),
      session: (work, options) => db.session(work, options),
      async transaction(work, options) {
        const result = await db.transaction((tx) => work(through(line, tx)), options);
        if (!line.losesAnswer) return result;
        line.losesAnswer = false;
        throw new Error('the answer to the commit is lost');
      },
    }),
    standby(tables) {
      const copies = tables.map(
        (table) => sqlite.prepare(`select * from ${table}`).raw().all() as unknown[][],
      );
      return () => {
        server++;
        for (const [index, table] of tables.entries()) {
          sqlite.exec(`delete from ${table}`);
          for (const row of copies[index] ?? [])
            sqlite.prepare(`insert into ${table} values (${row.map(() => '?').join()})`).run(row);
        }
      };
    },
    [Symbol.dispose]: () => void sqlite.close(),
  };
}

/** The same database behind a slow line: each call, and each answer, takes a while. */
export function withLatency(
  db: SqlDatabase<Dialect>,
  runtime: VirtualRuntime,
  delayMs: () => number,
): SqlDatabase<Dialect> {
  const travel = async (ms = delayMs()): Promise<void> => {
    if (ms > 0) await sleep(runtime, ms);
  };
  const slowly = <Result>(call: () => Promise<Result>): Promise<Result> =>
    travel().then(call).finally(travel);
  return {
    ...db,
    query: (...args) => slowly(() => db.query(...args)),
    transaction: (work, options) => slowly(() => db.transaction(work, options)),
  };
}
