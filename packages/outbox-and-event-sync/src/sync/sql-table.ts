/** A table as the source or the target of a synchronisation. */
import { OutboxError } from '@quorate/outbox-and-event-sync';
import {
  choiceOption,
  describeValue,
  integerOption,
  InvalidOptionError,
  optionNames,
} from '@quorate/runtime';
import {
  databaseOption,
  isUniqueViolation,
  type MigrationSet,
  type SqlConnection,
  type SqlDatabase,
  type SqlRow,
  type SqlTransaction,
  transactionOption,
  withSchema,
} from '@quorate/sql';
import type { Change, Conflict, SyncSource, SyncTarget, Version } from './contract.js';
import { type Merge, mergeChanges } from './merge.js';
import { type TableNames, TableRows } from './table-rows.js';

/** The table that keeps how far each run is, in the database of a target: `migrate(db, syncSchema)`. */
export const syncSchema: MigrationSet = {
  name: 'quorate_sync',
  migrations: [
    {
      id: 1,
      name: 'sync position',
      sql: {
        postgres: 'create table sync_position (name text primary key, position text not null)',
        mysql:
          'create table if not exists sync_position (name varbinary(255) primary key, position longtext not null) engine = InnoDB',
      },
    },
  ],
};

/** Options of {@link sqlTable}. */
export interface SqlTableOptions extends TableNames {
  /** PostgreSQL, MySQL or MariaDB. */
  readonly db: SqlDatabase;
  /**
   * Decides between a stored row and a change of it, while the row is locked.
   * @defaultValue 'version'
   */
  readonly merge?: Merge<SqlRow>;
  /**
   * The most rows that are collected at a time.
   * @defaultValue 500
   */
  readonly batchSize?: number;
}

/** A table as the source or the target of {@link synchronize} and {@link reconcile}. */
export interface SqlTable extends SyncSource<SqlRow>, SyncTarget<SqlRow> {
  /** Merges changes into the table; in `tx` if there is one, such as that of `inbox.once`. */
  readonly apply: (
    changes: readonly Change<SqlRow>[],
    tx?: SqlTransaction,
  ) => Promise<readonly Conflict<SqlRow>[]>;
  /** Like `apply`, but the higher version wins whatever `merge` is. */
  readonly repair: (changes: readonly Change<SqlRow>[]) => Promise<readonly Conflict<SqlRow>[]>;
  /** A hash over keys and versions for each of up to 256 ranges of hashed keys. */
  readonly digests: () => Promise<ReadonlyMap<number, string>>;
  /** The version of every key in some ranges. Scans the table. */
  readonly versions: (ranges: readonly number[]) => Promise<ReadonlyMap<string, Version>>;
  /** The present rows of some keys. */
  readonly read: (keys: readonly string[]) => Promise<readonly Change<SqlRow>[]>;
}

const POSITION = {
  postgres: {
    read: 'select position from sync_position where name = $1',
    insert: 'insert into sync_position (position, name) values ($1, $2)',
    update: 'update sync_position set position = $1 where name = $2',
  },
  mysql: {
    read: 'select position from sync_position where name = ?',
    insert: 'insert into sync_position (position, name) values (?, ?)',
    update: 'update sync_position set position = ? where name = ?',
  },
} as const;
const INSERT_ATTEMPTS = 5;

/**
 * The rows of a table. A deleted row leaves no trace, so an older change that arrives after the deletion brings it back until
 * the next `reconcile`. As a target it rejects with `SYNC_OVERTAKEN` when another run of the same name has moved the position.
 */
export function sqlTable(options: SqlTableOptions): SqlTable {
  optionNames('options', options, {
    db: true,
    table: true,
    key: true,
    version: true,
    columns: true,
    watermark: true,
    merge: true,
    batchSize: true,
  });
  const db = databaseOption('db', options.db);
  const { columns, merge = 'version' } = options;
  if (typeof merge !== 'function') choiceOption('merge', merge, ['version', 'key']);
  const batchSize = integerOption('batchSize', options.batchSize ?? 500, { min: 1, max: 10_000 });
  if (!Array.isArray(columns) || columns.length > 100)
    throw new InvalidOptionError('columns', columns, 'an array of at most 100 names');
  const rows = new TableRows(db.dialect, options);
  const statements = POSITION[db.dialect];

  async function store(
    tx: SqlConnection,
    changes: readonly Change<SqlRow>[],
    by = merge,
  ): Promise<readonly Conflict<SqlRow>[]> {
    const keys = new Set(changes.flatMap(({ key, base = key }) => [key, base]));
    const records = await rows.read(tx, [...keys].sort(), 'for update');
    const locked = new Set(records.map(({ key }) => key));
    const { writes, conflicts } = mergeChanges(records, changes, by);
    const present = writes.filter(({ key }) => locked.has(key));
    await rows.delete(
      tx,
      present.filter(({ row }) => row === undefined),
    );
    await rows.write(
      tx,
      'upsert',
      present.filter(({ row }) => row !== undefined),
    );
    await rows.write(
      tx,
      'insert',
      writes.filter(({ key, row }) => !locked.has(key) && row !== undefined),
    );
    return conflicts;
  }

  /** A missing row cannot be locked. When somebody else inserts it first, the work runs again and merges with that row. */
  async function atomically<R>(work: (tx: SqlConnection) => Promise<R>, tx?: SqlTransaction): Promise<R> {
    if (tx !== undefined) transactionOption('tx', tx, db.dialect);
    for (let attempt = 1; ; attempt++) {
      try {
        return await (tx?.savepoint(work) ?? db.transaction(work, { isolation: 'read committed' }));
      } catch (error) {
        if (attempt === INSERT_ATTEMPTS || !isUniqueViolation(error)) throw error;
      }
    }
  }

  async function positionOf(connection: SqlConnection, name: string, lock = ''): Promise<string | undefined> {
    const found = await withSchema('syncSchema', () =>
      connection.query<{ position: string }>(`${statements.read} ${lock}`, [name]),
    );
    return found.rows[0]?.position;
  }

  return {
    async *collect(after) {
      let batch = await rows.page(db, after, batchSize);
      while (batch !== undefined) {
        yield batch;
        batch = await rows.page(db, batch.position, batchSize);
      }
    },
    position: (name) => positionOf(db, name),
    receive: (name, { changes, position, reset }, after) =>
      atomically(async (tx) => {
        const saved = await positionOf(tx, name, 'for update');
        if (saved !== after)
          throw new OutboxError(
            'SYNC_OVERTAKEN',
            `another run of ${describeValue(name)} has moved on to ${describeValue(saved)}; synchronize again to go on there`,
          );
        await tx.query(saved === undefined ? statements.insert : statements.update, [position, name]);
        if (reset === true) await rows.clear(tx);
        return store(tx, changes);
      }),
    apply: (changes, outer) => atomically((tx) => store(tx, changes), outer),
    repair: (changes) => atomically((tx) => store(tx, changes, 'version')),
    digests: () => rows.digests(db),
    versions: (ranges) => rows.versions(db, ranges),
    read: (keys) => rows.read(db, keys),
  };
}
