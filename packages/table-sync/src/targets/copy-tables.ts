/** The tables of a copy as the catalog has them, each with its table of the source. */
import { hash } from 'node:crypto';
import type { SqlConnection, SqlRow } from '@quorate/sql';
import { parentsFirst } from '@quorate/sql/internal';
import { OutboxError } from '../errors.js';
import type { Change, ChangeBatch, SourceTable } from '../contract.js';
import type { Followed } from './copy-foreign-keys.js';
import { refused } from './refusals.js';
import type { Copy } from './replay-log.js';
import { crossedChange, type CrossedKeys, crossedKeys } from '../tables/crossed-keys.js';
import { areCurrent, type Table } from '../tables/table.js';
import { type ColumnType, mayChangeValues } from '../tables/type-pairs.js';

/** For each table by its `id`, the types of the columns whose type is not the source's. */
type Conversions = Readonly<Record<string, Readonly<Record<string, string>> | undefined>>;

const IDLE_TABLES_CHECKED = 8;

/** One reading of the catalog. */
export class CopyTables implements Copy {
  readonly tables: readonly Table[];
  /** The `id`s of the source's tables that have no copy. */
  readonly leftOut: readonly string[];
  /** Filled by {@link CopyTables.findCrossedKeys}. */
  readonly crossed = new Map<Table, CrossedKeys>();
  readonly #ids: ReadonlyMap<Table, string>;
  #turn = 0;
  #converting: Conversions | undefined;

  constructor(
    readonly sources: readonly SourceTable[],
    private readonly byId: ReadonlyMap<string, Table>,
  ) {
    this.tables = parentsFirst([...byId.values()], (child, parent) =>
      child.layout.parents.includes(parent.layout.id),
    );
    this.leftOut = sources.map(({ id }) => id).filter((id) => !byId.has(id));
    this.#ids = new Map([...byId].map(([id, table]) => [table, id]));
  }

  /** A source of one table names none. */
  readonly tableOf = ({ table }: Pick<Change<SqlRow>, 'table'>): Table => {
    const found =
      table === undefined && this.tables.length === 1 ? this.tables[0] : this.byId.get(table ?? '');
    if (found === undefined)
      throw new OutboxError('TABLE_MISSING', `the batch does not describe table ${String(table)}`);
    return found;
  };

  /** The changes of each table that has some. */
  byTable(changes: readonly Change<SqlRow>[]): Map<Table, Change<SqlRow>[]> {
    return Map.groupBy(changes, (change) => this.tableOf(change));
  }

  /** Each table with its table of the source. */
  followed(): Followed[] {
    return this.sources.flatMap((source) => {
      const table = this.byId.get(source.id);
      return table === undefined ? [] : { table, source };
    });
  }

  /** Notes the tables whose keys are crossed with the source's. `isNeverRenamed` is passed on to `crossedKeys`. */
  findCrossedKeys(isNeverRenamed: (pair: Followed) => boolean): void {
    for (const { table, source } of this.followed()) {
      const keys = crossedKeys(table, source, isNeverRenamed({ table, source }));
      if (keys !== undefined) this.crossed.set(table, keys);
    }
  }

  /** Refuses a row that would lose the value of its key. */
  checkKeys(batch: ChangeBatch<SqlRow>): void {
    for (const keys of this.crossed.values())
      for (const change of batch.changes) {
        const error = (change.table ?? keys.id) === keys.id ? crossedChange(keys, change) : undefined;
        if (error !== undefined) throw refused(error, [keys.id]);
      }
  }

  /** The same copy with a newer reading of some tables. */
  renewed(byId: ReadonlyMap<string, Table>): CopyTables {
    return new CopyTables(this.sources, new Map([...this.byId, ...byId]));
  }

  idOf(table: Table): string {
    return this.#ids.get(table) ?? '';
  }

  /** Whether it keeps the rows that the source deletes. */
  isArchive(table: Table): boolean {
    return this.sources.some(({ id, archived }) => archived === true && id === this.idOf(table));
  }

  /** Whether it gets no rows or changes at present. */
  isWaiting(table: Table): boolean {
    return this.sources.some(({ id, waiting }) => waiting === true && id === this.idOf(table));
  }

  /** A fingerprint of each table that a comparison can judge. Triggers change rows on purpose, and row-level security hides some. */
  definitions(): [id: string, definition: string][] {
    return [...this.byId]
      .filter(([, { layout }]) => layout.triggers.length === 0 && !layout.isFiltered)
      .map(([id, { layout, columns }]) => [
        id,
        hash('sha256', JSON.stringify([layout.stamp, columns])).slice(0, 12),
      ]);
  }

  /** The tables with some `id`s, parents first. */
  named(ids: readonly string[] = []): Table[] {
    return ids.length === 0 ? [] : this.tables.filter((table) => ids.includes(this.idOf(table)));
  }

  parentsOf(tables: readonly Table[]): Table[] {
    return this.tables.filter(({ layout }) =>
      tables.some((table) => table.layout.parents.includes(layout.id)),
    );
  }

  childrenOf(tables: readonly Table[]): Table[] {
    return this.tables.filter(({ layout }) =>
      tables.some((table) => layout.parents.includes(table.layout.id)),
    );
  }

  /** Whether the tables are as they were read. */
  async isCurrent(tx: SqlConnection, batch: ChangeBatch<SqlRow>): Promise<boolean> {
    const tables = this.#nextToCheck(batch);
    if (!(await areCurrent(tx, tables))) return false;
    if (tx.dialect === 'postgres') return true;
    this.#converting ??= JSON.parse(this.conversions()) as Conversions;
    for (const table of tables)
      if (this.#converting[this.idOf(table)] !== undefined && !(await hasSameTypes(tx, table))) return false;
    return true;
  }

  /** A plain transaction checks the tables that it writes, and a few of the others in turn. Any other batch checks all. In MySQL, which opens each table for that, a part of a load counts as plain. */
  #nextToCheck(batch: ChangeBatch<SqlRow>): readonly Table[] {
    const { log, more = false, reload, truncated = [], outdated = [], states } = batch;
    const named = truncated.length + outdated.length + (states?.whole.length ?? 0);
    const isPlain = log === 'changes' && !more && reload === undefined && named === 0;
    const isLoad = log === 'rows' && this.tables[0]?.dialect === 'mysql';
    if (!(isPlain || isLoad) || batch.changes.length === 0) return this.tables;
    const written = new Set(batch.changes.map(({ table }) => table));
    this.#turn = (this.#turn + 1) % Math.ceil(this.tables.length / IDLE_TABLES_CHECKED);
    return this.tables.filter(
      (table, index) =>
        written.has(this.idOf(table)) || Math.floor(index / IDLE_TABLES_CHECKED) === this.#turn,
    );
  }

  /** The columns that convert their values, as a text to keep. `isHarmless` leaves out further pairs of types. */
  conversions(isHarmless?: (from: ColumnType, to: ColumnType) => boolean): string {
    const entries = this.sources.flatMap(({ id, columns, types = [], dialect = 'postgres' }) => {
      const own = this.byId.get(id)?.layout.columns.filter((column) => {
        const type = types[columns.indexOf(column.name)];
        if (type === undefined) return false;
        return mayChangeValues({ dialect, type }, column) && isHarmless?.({ dialect, type }, column) !== true;
      });
      return own === undefined || own.length === 0
        ? []
        : [[id, Object.fromEntries(own.map(({ name, type }) => [name, type]))]];
    });
    return JSON.stringify(Object.fromEntries(entries));
  }

  /** The tables with a column that converted values and has another type now: `'01067'` stays `1067` when `int` becomes `text`. */
  retypedSince(conversions: string): Table[] {
    const before = (conversions.startsWith('{') ? JSON.parse(conversions) : {}) as Conversions;
    return this.tables.filter((table) =>
      Object.entries(before[this.idOf(table)] ?? {}).some(([name, type]) =>
        table.layout.columns.some((column) => column.name === name && column.type !== type),
      ),
    );
  }
}

/** Whether the columns of a table in MySQL still have the types that were read. Its time of creation misses a quick migration. */
export async function hasSameTypes(tx: SqlConnection, { naming, layout }: Table): Promise<boolean> {
  const { rows } = await tx.query<{ type: string }>(
    `select convert(column_type using utf8mb4) as type from information_schema.columns
     where table_schema = coalesce(?, database()) and table_name = ? order by ordinal_position`,
    [naming.schema ?? null, naming.table],
  );
  return rows.map(({ type }) => type).join() === layout.columns.map(({ type }) => type).join();
}
