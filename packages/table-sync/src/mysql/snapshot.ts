/** Reads rows in a consistent snapshot of the source, as exact text. */
import { describeValue } from '@quorate/runtime/internal';
import type { SqlRow } from '@quorate/sql';
import type { Change } from '../contract.js';
import { OutboxError } from '../errors.js';
import { type Column, textSql, toParameter } from '../tables/columns.js';
import { listOf, mysqlParameter } from '../tables/statements.js';
import { joinKey } from '../tables/table.js';
import { bytesOf, type PageSize, type SourceConnection, type Values } from './connection.js';
import type { Session } from './session.js';
import type { WatchedTable } from './table-graph.js';

/** Changes, with their approximate size. */
export interface Page {
  readonly changes: Change<SqlRow>[];
  readonly bytes: number;
}

const MAX_VALUES = 512;

/** Bytes are read as they are, because the server answers null for a text of them that is larger than `max_allowed_packet`. */
function selected(column: Column): string {
  if (column.kind !== 'bytes') return textSql(column);
  return /^\w*(?:binary|blob)/.test(column.type) ? column.quoted : `cast(${column.quoted} as binary)`;
}

const textOf = (value: Values[number] | undefined): string | null =>
  typeof value === 'object' && value !== null ? `\\x${value.toString('hex')}` : (value ?? null);

/** A condition for `count` rows of values. For `(a, b) in (…)` the servers often scan the table, and MySQL 8 can miss times in a list. */
function matching(columns: readonly Column[], count: number): string {
  const repeated = (sql: string, separator: string): string => Array<string>(count).fill(sql).join(separator);
  if (columns.length === 1 && columns[0]?.kind !== 'time')
    return `${listOf(columns)} in (${repeated(columns.map(mysqlParameter).join(), ', ')})`;
  return repeated(
    `(${columns.map((column) => `${column.quoted} = ${mysqlParameter(column)}`).join(' and ')})`,
    ' or ',
  );
}

/** A connection that has one snapshot at a time. */
export class Snapshot {
  constructor(
    readonly connection: SourceConnection,
    private readonly session: Session,
    private readonly size: PageSize,
    /** MySQL releases the lock of a table at a rollback to a savepoint. MariaDB does not. */
    private readonly releasesLocks: boolean,
  ) {}

  /** Begins a snapshot. It locks no table until it reads one. */
  async begin(): Promise<void> {
    await this.connection.query('start transaction with consistent snapshot');
  }

  async end(): Promise<void> {
    await this.connection.query('commit');
  }

  /** Yields all rows of a table. */
  async *allRows(table: WatchedTable): AsyncGenerator<Page> {
    const { connection, session } = this;
    const releases = this.releasesLocks && !session.locked.has(table.path);
    if (releases) await connection.query('savepoint unlocked');
    for await (const rows of connection.pages(this.#select(table, table.columns), undefined, this.size))
      yield pageOf(table, rows);
    if (!releases) return;
    await connection.query('rollback to savepoint unlocked');
    session.locked.delete(table.path);
  }

  /** Yields the state of each key once. A key that does not come back in the same spelling is deleted. */
  async *statesOf(table: WatchedTable, keys: readonly string[]): AsyncGenerator<Page> {
    const found = new Set<string>();
    const split = (key: string): readonly string[] =>
      table.key.length === 1 ? [key] : (JSON.parse(key) as string[]);
    for await (const rows of this.#where(table, table.columns, table.key, keys, split)) {
      const { changes, bytes } = pageOf(table, rows);
      // A collation finds one row for several spellings.
      const unseen = changes.filter(({ key }) => {
        const isNew = !found.has(key);
        found.add(key);
        return isNew;
      });
      yield { changes: unseen, bytes };
    }
    const gone = keys.filter((key) => !found.has(key));
    for (let at = 0; at < gone.length; at += MAX_VALUES) {
      const part = gone.slice(at, at + MAX_VALUES);
      const changes = part.map((key) => ({ key, version: undefined, row: undefined, table: table.name }));
      yield { changes, bytes: bytesOf(part) };
    }
  }

  /** Yields the texts of the `wanted` columns, of the rows in which `columns` have one of some `values`, given as JSON arrays. */
  async *search(
    table: WatchedTable,
    wanted: readonly Column[],
    columns: readonly Column[],
    values: readonly string[],
  ): AsyncGenerator<(string | null)[][]> {
    for await (const rows of this.#where(
      table,
      wanted,
      columns,
      values,
      (text) => JSON.parse(text) as string[],
    ))
      yield rows.map((row) => row.map(textOf));
  }

  async *#where(
    table: WatchedTable,
    wanted: readonly Column[],
    columns: readonly Column[],
    texts: readonly string[],
    split: (text: string) => readonly string[],
  ): AsyncGenerator<Values[]> {
    const select = this.#select(table, wanted);
    for (let at = 0; at < texts.length; at += MAX_VALUES) {
      const part = texts.slice(at, at + MAX_VALUES);
      // Lists are filled up to a power of four, so that the server prepares few statements.
      const count = Math.min(MAX_VALUES, 4 ** Math.ceil(Math.log2(part.length) / 2));
      const values: unknown[] = [];
      for (let index = 0; index < count; index++) {
        const parts = split(part[index % part.length] ?? '');
        for (const [place, column] of columns.entries())
          values.push(toParameter(column, parts[place], table.path));
      }
      yield* this.connection.pages(`${select} where ${matching(columns, count)}`, values, this.size);
    }
  }

  #select({ path }: WatchedTable, columns: readonly Column[]): string {
    const { locked, runtime } = this.session;
    if (!locked.has(path)) locked.set(path, runtime.monotonic());
    return `select ${columns.map((column, index) => `${selected(column)} as c${index}`).join(', ')} from ${path}`;
  }
}

function pageOf(table: WatchedTable, rows: readonly Values[]): Page {
  const names = table.columns.map(({ name }) => name);
  const documents = table.columns.filter(({ type }) => type === 'json');
  let bytes = 0;
  const changes = rows.map((values) => {
    const row: Record<string, string | null> = {};
    for (let index = 0; index < names.length; index++) row[names[index] ?? ''] = textOf(values[index]);
    bytes += bytesOf(values);
    const key = joinKey(table.key.map(({ name }) => row[name]));
    // MySQL answers with an empty text for JSON whose text is longer than `max_allowed_packet`.
    for (const { name } of documents)
      if (row[name] === '')
        throw new OutboxError(
          'VALUE_DOES_NOT_FIT',
          `the source cannot send column ${name} of row ${describeValue(key)} of ${table.name}; raise its max_allowed_packet`,
        );
    return { key, version: undefined, row, table: table.name };
  });
  return { changes, bytes };
}
