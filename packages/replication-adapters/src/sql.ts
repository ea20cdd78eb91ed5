import { coalesce, identifierOption, optionNames } from '@quorate/runtime';
import {
  type Entry,
  type ReplicaStore,
  StaleWriterError,
  type StoredHead,
  type StoredLog,
} from '@quorate/replication-adapters';
import {
  databaseOption,
  type Dialect,
  migrate,
  type MigrationSet,
  type SqlDatabase,
  sqlStateOf,
} from '@quorate/sql';
import { entryOf, type EntryRow, type HeadRow, storedLogOf } from './sql-store/entry-row.js';
import { PlainSqlStore } from './sql-store/plain.js';
import { sql } from './sql.gen.js';

/** Options of {@link sqlStore}. */
export interface SqlStoreOptions {
  /**
   * Distinguishes copies in one database; nodes that share a database need different names.
   * @defaultValue 'default'
   */
  readonly name?: string;
}

/** The tables of {@link sqlStore}, to create them ahead of time: `migrate(db, replicationSchema)`. */
export const replicationSchema: MigrationSet = {
  name: 'quorate_replication',
  migrations: [
    {
      id: 1,
      name: 'entries',
      sql: {
        postgres: sql['store-1.postgres'],
        mysql: sql['store-1.mysql'],
        sqlite: sql['store-1.sqlite'],
      },
    },
  ],
};

/**
 * Keeps a node's copy in a PostgreSQL, MariaDB, MySQL or SQLite database of its own, in two tables that it creates if they
 * are missing. An acknowledged write is as durable as the database's own settings make it.
 *
 * You can also read the data with SQL, in PostgreSQL: `select distinct on (key) key, value from quorate_entry order by key, seq desc`.
 */
export async function sqlStore(
  db: SqlDatabase<Dialect>,
  options: SqlStoreOptions = {},
): Promise<ReplicaStore> {
  optionNames('options', options, { name: true });
  const name = identifierOption('name', options.name ?? 'default');
  const { dialect } = databaseOption('db', db, 'postgres', 'mysql', 'sqlite');
  await migrate(db, replicationSchema);
  await db.query(ADD[dialect], [name]);
  return dialect === 'postgres'
    ? new PostgresStore(databaseOption('db', db, 'postgres'), name)
    : new PlainSqlStore(databaseOption('db', db, 'mysql', 'sqlite'), name);
}

const ADD = {
  postgres: 'insert into quorate_replica (name) values ($1) on conflict do nothing',
  mysql: `insert ignore into quorate_replica (name, notes) values (?, '')`,
  sqlite: 'insert into quorate_replica (name) values (?) on conflict do nothing',
};

/** The class of errors in a value, such as a key that the encoding of the database cannot hold. */
const DATA_EXCEPTION = '22';

/** Every write is one statement. */
class PostgresStore implements ReplicaStore {
  /** Concurrent reads share a statement. */
  readonly #get = coalesce(
    async (keys: readonly string[]) => {
      const { rows } = await this.db.query<EntryRow>(sql['get.postgres'], [this.name, keys]);
      const found = new Map(rows.map(entryOf).map((entry) => [entry.key, entry]));
      return keys.map((key) => found.get(key));
    },
    { maxItems: 128, oneToBlame: (error) => sqlStateOf(error)?.startsWith(DATA_EXCEPTION) === true },
  );

  constructor(
    private readonly db: SqlDatabase,
    private readonly name: string,
  ) {}

  async load(): Promise<StoredLog> {
    const { rows } = await this.db.query<HeadRow>(sql['load.postgres'], [this.name]);
    return storedLogOf(rows);
  }

  async append(head: StoredHead, after: number, entries: readonly Entry[]): Promise<void> {
    await this.#write(head, after, sql['append.postgres'], [
      entries.at(-1)?.seq ?? after,
      entries.map(({ seq }) => seq),
      entries.map(({ epoch }) => epoch),
      entries.map(({ atMs }) => atMs),
      entries.map(({ hash }) => hash),
      entries.map(({ key }) => key),
      entries.map(({ value }) => value ?? null),
    ]);
  }

  async truncate(head: StoredHead, after: number, keep: number): Promise<void> {
    await this.#write(head, after, sql['truncate.postgres'], [keep]);
  }

  get(key: string): Promise<Entry | undefined> {
    return this.#get(key);
  }

  async at(seq: number): Promise<Entry | undefined> {
    const text = `select seq, epoch, at_ms, hash, key, encode(value, 'hex') as value
      from quorate_entry where name = $1 and seq <= $2 order by seq desc limit 1`;
    const { rows } = await this.db.query<EntryRow>(text, [this.name, seq]);
    return rows[0] && entryOf(rows[0]);
  }

  async read(after: number, maxBytes: number): Promise<readonly Entry[]> {
    const { rows } = await this.db.query<EntryRow>(sql['read.postgres'], [this.name, after, maxBytes]);
    return rows.map(entryOf);
  }

  async compact(
    to: number,
    reap: number,
    done: { readonly to: number; readonly reap: number },
  ): Promise<void> {
    await this.db.query(sql['compact.postgres'], [this.name, to, reap, done.to, done.reap]);
  }

  async #write(head: StoredHead, after: number, text: string, values: readonly unknown[]): Promise<void> {
    const { rows } = await this.db.query<{ count: unknown }>(text, [
      this.name,
      head.epoch,
      head.notes,
      after,
      ...values,
    ]);
    if (Number(rows[0]?.count) === 1) return;
    const { epoch, last } = await this.load();
    throw new StaleWriterError(head.epoch, after, { epoch, last: last?.seq ?? 0 });
  }
}
