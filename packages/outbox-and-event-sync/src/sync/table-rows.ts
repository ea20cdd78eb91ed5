/** The statements on a synchronised table, for PostgreSQL, MySQL and MariaDB. */
import { quoteIdentifier, type ServerDialect, type SqlConnection, type SqlRow } from '@quorate/sql';
import type { Change, ChangeBatch, Version } from './contract.js';
import { fromJsonText, jsonColumns, toJsonText } from './json-columns.js';
import { versionOf } from './version.js';

/** The names of a table and its columns. */
export interface TableNames {
  readonly table: string;
  /** The column with the primary key: an integer, a text or a UUID. */
  readonly key: string;
  /** A column with an integer that rises with every change of the row: a counter, or a hybrid time. */
  readonly version: string;
  /**
   * The other columns to synchronise, at most 100. Values are written as the source's driver returned them. In a JSON column
   * a string is JSON text: `'"a"'` is the JSON string, `'null'` is JSON's null, and `null` is SQL's.
   */
  readonly columns: readonly string[];
  /**
   * A column without nulls that rises over the whole table, such as `updated_at`; index it together with the key. Each run then
   * collects the rows that changed since the last. It misses deletions, and transactions that commit after a higher value was
   * read; `reconcile` repairs both.
   * @defaultValue rows are collected once, in the order of their keys
   */
  readonly watermark?: string;
}

/** With 102 columns a statement stays below 65,535 parameters. */
const ROWS_PER_STATEMENT = 512;

/** Reads and writes rows as changes. */
export class TableRows {
  readonly #dialect: ServerDialect;
  readonly #names: TableNames;
  readonly #table: string;
  readonly #key: string;
  readonly #columns: readonly string[];
  /** Key and version as text, which no driver rounds and both databases write alike. */
  readonly #identity: string;
  #json: readonly string[] | undefined;

  constructor(dialect: ServerDialect, names: TableNames) {
    this.#dialect = dialect;
    this.#names = names;
    this.#table = this.#quote(names.table);
    this.#key = this.#quote(names.key);
    this.#columns = [names.key, names.version, ...names.columns].map((name) => this.#quote(name));
    this.#identity = `${this.#text(names.key)} as sync_key, ${this.#text(names.version)} as sync_version`;
  }

  /** The rows after a position; undefined at the end. */
  async page(
    db: SqlConnection,
    after: string | undefined,
    limit: number,
  ): Promise<ChangeBatch<SqlRow> | undefined> {
    const { watermark } = this.#names;
    const values: unknown[] = [];
    const bind = this.#binder(values);
    let [where, order, mark] = ['true', this.#key, 'null'];
    if (watermark !== undefined) {
      const column = this.#quote(watermark);
      [order, mark] = [`${column}, ${this.#key}`, this.#text(watermark)];
      if (after !== undefined) {
        const [last, key] = JSON.parse(after) as string[];
        where = `${column} >= ${bind(last)} and (${order}) > (${bind(last)}, ${bind(key)})`;
      }
    } else if (after !== undefined) where = `${this.#key} > ${bind(after)}`;
    const { rows } = await db.query(
      `select ${this.#identity}, ${mark} as sync_mark, ${await this.#selection(db)} from ${this.#table}
       where ${where} order by ${order} limit ${limit}`,
      values,
    );
    const last = rows.at(-1);
    if (last === undefined) return undefined;
    const key = String(last['sync_key']);
    return {
      changes: rows.map((row) => this.#toChange(row)),
      position: watermark === undefined ? key : JSON.stringify([last['sync_mark'], key]),
    };
  }

  async read(
    db: SqlConnection,
    keys: readonly string[],
    lock: '' | 'for update' = '',
  ): Promise<Change<SqlRow>[]> {
    const selection = await this.#selection(db);
    const rows = await this.#inParts(
      db,
      keys,
      (part, bind) =>
        `select ${this.#identity}, ${selection} from ${this.#table}
       where ${this.#key} in (${part.map(bind).join(', ')}) order by ${this.#key} ${lock}`,
    );
    return rows.map((row) => this.#toChange(row));
  }

  /** Writes rows. `insert` fails with a unique violation if one of them exists. */
  async write(
    tx: SqlConnection,
    how: 'insert' | 'upsert',
    changes: readonly Change<SqlRow>[],
  ): Promise<void> {
    const others = this.#columns.slice(1);
    const overwrite =
      this.#dialect === 'postgres'
        ? `on conflict (${this.#key}) do update set ${others.map((name) => `${name} = excluded.${name}`).join(', ')}`
        : `on duplicate key update ${others.map((name) => `${name} = values(${name})`).join(', ')}`;
    const json = await this.#jsonColumns(tx);
    const asJson = this.#dialect === 'postgres' ? '::text::json' : '';
    await this.#inParts(tx, changes, (part, bind) => {
      const valuesOf = ({ key, version, row }: Change<SqlRow>): string[] => [
        bind(key),
        bind(version?.toString() ?? row?.[this.#names.version] ?? null),
        ...this.#names.columns.map((name) => {
          const value = row?.[name] ?? null;
          return json.includes(name) ? bind(toJsonText(value)) + asJson : bind(value);
        }),
      ];
      const tuples = part.map((change) => `(${valuesOf(change).join(', ')})`);
      return `insert into ${this.#table} (${this.#columns.join(', ')}) values ${tuples.join(', ')} ${how === 'upsert' ? overwrite : ''}`;
    });
  }

  async delete(tx: SqlConnection, changes: readonly Change<SqlRow>[]): Promise<void> {
    await this.#inParts(
      tx,
      changes,
      (part, bind) =>
        `delete from ${this.#table} where ${this.#key} in (${part.map(({ key }) => bind(key)).join(', ')})`,
    );
  }

  async clear(tx: SqlConnection): Promise<void> {
    await tx.query(`delete from ${this.#table}`);
  }

  async digests(db: SqlConnection): Promise<Map<number, string>> {
    const [key, version] = [this.#text(this.#names.key), this.#text(this.#names.version)];
    const hash = this.#hash(`concat(${key}, ':', ${version})`, 4);
    const { rows } = await db.query(
      `select ${this.#hash(key, 1)} as part, concat(count(*), ':', sum(${hash})) as digest from ${this.#table} group by 1`,
    );
    return new Map(rows.map(({ part, digest }) => [Number(part), String(digest)]));
  }

  async versions(db: SqlConnection, ranges: readonly number[]): Promise<Map<string, Version>> {
    const range = this.#hash(this.#text(this.#names.key), 1);
    const rows = await this.#inParts(
      db,
      ranges,
      (part, bind) =>
        `select ${this.#identity} from ${this.#table} where ${range} in (${part.map(bind).join(', ')})`,
    );
    return new Map(
      rows.map((row) => [String(row['sync_key']), versionOf(this.#names.version, row['sync_version'])]),
    );
  }

  async #jsonColumns(db: SqlConnection): Promise<readonly string[]> {
    return (this.#json ??= await jsonColumns(db, this.#dialect, this.#names));
  }

  /** The key and the other columns, JSON as text. */
  async #selection(db: SqlConnection): Promise<string> {
    const json = await this.#jsonColumns(db);
    return [this.#names.key, ...this.#names.columns]
      .map((name) =>
        json.includes(name) ? `${this.#text(name)} as ${this.#quote(name)}` : this.#quote(name),
      )
      .join(', ');
  }

  /** Runs a statement for each part of the items. Parts are powers of two, so that the client prepares few statements. */
  async #inParts<Item>(
    db: SqlConnection,
    items: readonly Item[],
    statement: (part: readonly Item[], bind: (value: unknown) => string) => string,
  ): Promise<SqlRow[]> {
    const results: (readonly SqlRow[])[] = [];
    for (let from = 0; from < items.length;) {
      const count = Math.min(ROWS_PER_STATEMENT, 2 ** Math.floor(Math.log2(items.length - from)));
      const values: unknown[] = [];
      const text = statement(items.slice(from, (from += count)), this.#binder(values));
      results.push((await db.query(text, values)).rows);
    }
    return results.flat();
  }

  /** Makes a function that appends a value and returns its placeholder. */
  #binder(values: unknown[]): (value: unknown) => string {
    return (value) => {
      values.push(value);
      return this.#dialect === 'postgres' ? `$${values.length}` : '?';
    };
  }

  #toChange(found: SqlRow): Change<SqlRow> {
    const names = this.#names;
    const version = versionOf(names.version, found['sync_version']);
    const row = Object.fromEntries([names.key, ...names.columns].map((name) => [name, found[name]]));
    for (const name of this.#json ?? []) row[name] = fromJsonText(row[name]);
    return { key: String(found['sync_key']), version, row: { ...row, [names.version]: version } };
  }

  /** The first bytes of SHA-256 of a text, as an integer. */
  #hash(text: string, bytes: number): string {
    return this.#dialect === 'postgres'
      ? `('x' || left(encode(sha256(convert_to(${text}, 'UTF8')), 'hex'), ${2 * bytes}))::bit(${8 * bytes})::bigint`
      : `cast(conv(left(sha2(${text}, 256), ${2 * bytes}), 16, 10) as unsigned)`;
  }

  #text(column: string): string {
    return `cast(${this.#quote(column)} as ${this.#dialect === 'postgres' ? 'text' : 'char'})`;
  }

  #quote(name: string): string {
    return quoteIdentifier(this.#dialect, name);
  }
}
