// SQLite in virtual time without our driver, whose guards and deadlines would take most of a trial's time.
import { outboxSchemaWith } from '@quorate/outbox';
import type { Runtime } from '@quorate/runtime';
import { SerialQueue } from '@quorate/runtime/internal';
import { type Dialect, migrate, type SqlDatabase, type SqlResult, type SqlTransaction } from '@quorate/sql';
import Database from 'better-sqlite3';
import type { Line } from './virtual-database.js';

/** Migrated databases by their number of partitions. */
const templates = new Map<number, Buffer>();

export class BareDatabase implements Disposable {
  readonly sqlite: Database.Database;
  statements = 0;
  readonly #prepared = new Map<string, Database.Statement>();
  readonly #turns = new SerialQueue();

  private constructor(runtime: Runtime, template: Buffer | undefined) {
    this.sqlite = new Database(template);
    this.sqlite.pragma('temp_store = memory');
    this.sqlite.function('unixepoch', { varargs: true }, () => (runtime.now() + 0.1) / 1_000);
  }

  static async open(runtime: Runtime, partitions: number): Promise<BareDatabase> {
    if (!templates.has(partitions)) {
      using empty = new BareDatabase(runtime, undefined);
      await migrate(empty.client(), outboxSchemaWith({ partitions }));
      templates.set(partitions, empty.sqlite.serialize());
    }
    return new BareDatabase(runtime, templates.get(partitions));
  }

  client(line: Line = { isCut: false, losesAnswer: false }): SqlDatabase<Dialect> {
    const tx: SqlTransaction<Dialect> = {
      dialect: 'sqlite',
      query: (text, values) =>
        new Promise((resolve) => {
          if (line.isCut) throw new Error('the line is cut');
          this.statements++;
          resolve(this.#run(text, values));
        }),
      savepoint: (work) => this.#atomically(() => work(tx)),
    };
    return {
      dialect: 'sqlite',
      query: (text, values) => this.#turns.run(() => tx.query(text, values)),
      session: (work) => this.#turns.run(() => work(tx)),
      transaction: async (work) => {
        const result = await this.#turns.run(() => this.#atomically(() => work({ ...tx })));
        if (!line.losesAnswer) return result;
        line.losesAnswer = false;
        throw new Error('the answer to the commit is lost');
      },
    };
  }

  [Symbol.dispose](): void {
    this.sqlite.close();
  }

  async #atomically<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#run('savepoint work');
    try {
      return await work();
    } catch (error) {
      this.#run('rollback to work');
      throw error;
    } finally {
      this.#run('release work');
    }
  }

  #run<Row>(text: string, values: readonly unknown[] = []): SqlResult<Row> {
    // Migrations come as several statements in one text.
    if (text.includes(';\n')) {
      this.sqlite.exec(text);
      return { rows: [], rowCount: 0 };
    }
    const statement = this.#prepared.get(text) ?? this.sqlite.prepare(text);
    this.#prepared.set(text, statement);
    const bound = values.map((value) => (Number.isSafeInteger(value) ? BigInt(value as number) : value));
    if (!statement.reader) return { rows: [], rowCount: statement.run(bound).changes };
    const rows = statement.all(bound) as Row[];
    return { rows, rowCount: rows.length };
  }
}
