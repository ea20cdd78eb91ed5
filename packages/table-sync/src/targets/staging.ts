/** A new load of some tables or a round of states, collected in temporary tables until it is merged into the copy. It lives in one transaction. */
import { hash } from 'node:crypto';
import type { SqlConnection, SqlRow, SqlTransaction } from '@quorate/sql';
import { unreadText } from '@quorate/sql/internal';
import { bulkInsert } from '../tables/bulk-insert.js';
import { clearTables } from '../tables/clear-tables.js';
import type { ChangeBatch } from '../contract.js';
import type { CopyForeignKeys } from './copy-foreign-keys.js';
import type { CopyTables } from './copy-tables.js';
import { idOf } from '../tables/log-table.js';
import { type LoadedTable, sameKey } from './loaded-table.js';
import { mergeLoad } from './merge-load.js';
import { mergeStates, type RoundTable } from './merge-states.js';
import { OwnCascades } from './own-cascades.js';
import { type Copy, explained, loadRows, replayChanges } from './replay-log.js';
import { isUnfitValue } from './refusals.js';
import { nameStagedValue } from './refused-value.js';
import { listOf } from '../tables/statements.js';
import { insertRows } from '../tables/table-rows.js';
import type { Table } from '../tables/table.js';
import { createInMysql } from '../tables/temporary-tables.js';

interface Staged {
  readonly scratch: Table;
  /** The columns that the load has values for. The copy's other columns keep theirs. */
  readonly given: Set<string>;
  /** The keys that a round deletes. */
  deletions?: Table;
  /** Whether a round has sent a row. */
  hasRows?: boolean;
}

/** The part of a table's name that fits into that of its temporary table, in characters of up to four bytes. */
const NAME_LENGTH = 12;

const typesOf = ({ columns, key }: Table): string =>
  JSON.stringify([key.map(({ name }) => name), columns.map(({ name, type }) => [name, type])]);

/** Creates a temporary table for the rows of `table`. */
export async function createScratch(
  tx: SqlConnection,
  table: Table,
  label: string,
  index: 'primaryKey' | 'index',
): Promise<Table> {
  // MySQL keeps a prepared statement, with the types of its parameters, for a new temporary table of the same name.
  const types = tx.dialect === 'mysql' ? ` ${hash('sha256', typesOf(table)).slice(0, 8)}` : '';
  const scratch = table.scratch(
    `${Array.from(table.naming.table).slice(0, NAME_LENGTH).join('')} (${label}${types})`,
  );
  const { path, columns, key } = scratch;
  if (tx.dialect === 'postgres') {
    const isUnique = index === 'primaryKey';
    const definitions = [
      ...columns.map(({ quoted, type }) => `${quoted} ${type}`),
      ...(isUnique && key.length > 0 ? [`primary key (${listOf(key)})`] : []),
    ];
    await tx.query(`create temporary table ${path} (${definitions.join(', ')}) on commit drop`);
    if (!isUnique) await tx.query(`create index on ${path} (${listOf(key)})`);
  } else {
    const keys = key.length === 0 ? {} : { [index]: await indexedParts(tx, table) };
    await createInMysql(tx, path, `${listOf(columns)} from ${table.path} limit 0`, keys);
  }
  return scratch;
}

/** The key's columns for an index in MySQL, which takes only the beginning of a long value. */
async function indexedParts(tx: SqlConnection, { key, naming }: Table): Promise<string> {
  if (!key.some(({ kind }) => kind === 'text' || kind === 'bytes')) return listOf(key);
  const { rows } = await tx.query<{ name: string; length: unknown }>(
    `select lower(convert(column_name using utf8mb4)) as name, sub_part as length from information_schema.statistics
     where table_schema = coalesce(?, database()) and table_name = ? and index_name = 'PRIMARY' and sub_part is not null`,
    [naming.schema ?? null, naming.table],
  );
  const lengths = new Map(rows.map(({ name, length }) => [name, `(${Number(length)})`]));
  return key.map(({ name, quoted }) => quoted + (lengths.get(name.toLowerCase()) ?? '')).join(', ');
}

/** Stores deleted keys, except those that the table cannot hold. It has no such row, and the source may have deleted it for that reason. */
async function insertKeys(
  tx: SqlTransaction,
  deletions: Table,
  changes: ChangeBatch<SqlRow>['changes'],
): Promise<void> {
  try {
    await tx.savepoint((inner) => insertRows(inner, deletions, changes));
  } catch (error) {
    if (!isUnfitValue(error)) throw error;
    if (changes.length === 1) return;
    const half = Math.ceil(changes.length / 2);
    for (const part of [changes.slice(0, half), changes.slice(half)]) await insertKeys(tx, deletions, part);
  }
}

/** The temporary tables of one load or round. */
export class Staging {
  private readonly staged = new Map<string, Staged>();

  /** In PostgreSQL this takes no lock on the copy's tables, so they can be altered meanwhile. */
  static async create(tx: SqlConnection, copy: CopyTables, tables: readonly Table[]): Promise<Staging> {
    const staging = new Staging();
    for (const table of tables) await staging.#include(tx, copy, table);
    return staging;
  }

  async #include(tx: SqlConnection, copy: CopyTables, table: Table): Promise<Staged> {
    const scratch = await createScratch(tx, table, `load ${this.staged.size}`, 'primaryKey');
    const { key, version } = scratch;
    const staged = {
      scratch,
      given: new Set([...key, ...(version ? [version] : [])].map(({ name }) => name)),
    };
    this.staged.set(copy.idOf(table), staged);
    return staged;
  }

  async #deletionsOf(tx: SqlConnection, table: Table, staged: Staged): Promise<Table> {
    // Several spellings of one key may be deleted.
    const label = `gone ${[...this.staged.values()].indexOf(staged)}`;
    return (staged.deletions ??= await createScratch(tx, table.withKeyOnly(), label, 'index'));
  }

  get ids(): string[] {
    return [...this.staged.keys()];
  }

  /** The temporary table for an `id`. */
  pathOf(id: string): string | undefined {
    return this.staged.get(id)?.scratch.path;
  }

  /** Stores rows of the load, or changes that were made since it began. */
  async add(tx: SqlTransaction, batch: ChangeBatch<SqlRow>): Promise<void> {
    const { log, reset, truncated = [] } = batch;
    const [only] = this.staged.values();
    const stagedOf = ({ table }: { readonly table?: string }): Staged => {
      const found = table === undefined ? only : this.staged.get(table);
      if (found === undefined)
        throw new RangeError(`a load has a row of ${String(table)}, which is not one of its tables`);
      return found;
    };
    const text = unreadText(batch);
    if (text !== undefined)
      for (const { name } of text.table.columns) stagedOf({ table: idOf(text.table) }).given.add(name);
    for (const change of text === undefined ? batch.changes : []) {
      const { given } = stagedOf(change);
      for (const name in change.row) given.add(name);
    }
    const copy: Copy = {
      tables: [...this.staged.values()].map(({ scratch }) => scratch),
      tableOf: (change) => stagedOf(change).scratch,
    };
    if (log === 'rows') return loadRows(tx, copy, batch);
    await clearTables(
      tx,
      copy.tables,
      { reset: reset === true },
      {
        isTruncated: (table) => truncated.some((id) => this.staged.get(id)?.scratch === table),
      },
    );
    await replayChanges(tx, copy, batch.changes, new OwnCascades());
  }

  /** Stores the states that a part of a round has for one table. */
  async addStates(
    tx: SqlTransaction,
    copy: CopyTables,
    table: Table,
    changes: ChangeBatch<SqlRow>['changes'],
  ): Promise<void> {
    const staged = this.staged.get(copy.idOf(table)) ?? (await this.#include(tx, copy, table));
    const rows = changes.filter(({ row }) => row !== undefined);
    const deleted = changes.filter(({ row }) => row === undefined);
    for (const { row } of rows) for (const name in row) staged.given.add(name);
    staged.hasRows ||= rows.length > 0;
    if (rows.length > 0) await explained(table, bulkInsert(tx, staged.scratch, rows));
    if (deleted.length > 0)
      await explained(table, insertKeys(tx, await this.#deletionsOf(tx, table, staged), deleted));
  }

  /** Whether the copy's tables still have the keys and types that the rows were converted to. */
  fits(copy: CopyTables): boolean {
    return [...this.staged].every(([id, { scratch }]) =>
      copy.named([id]).some((table) => typesOf(table.scratch(id)) === typesOf(scratch)),
    );
  }

  /** Makes the copy's tables equal to the load, and ends it. Resolves with the tables that lacked rows. */
  async mergeInto(tx: SqlTransaction, copy: CopyTables): Promise<Table[]> {
    const loaded = this.#loaded(copy);
    const grown = await mergeLoad(tx, loaded, copy.tables).catch((error: unknown) =>
      nameStagedValue(tx, loaded, error),
    );
    await this.drop(tx);
    return grown;
  }

  /** Gives the copy's tables the states of a round, and ends it. The tables with the `id`s in `whole` lose their other rows. */
  async mergeRound(
    tx: SqlTransaction,
    copy: CopyTables,
    whole: readonly string[],
    keys: CopyForeignKeys,
  ): Promise<void> {
    const round: RoundTable[] = [];
    for (const one of this.#loaded(copy)) {
      const { table, scratch, staged } = one;
      const isWhole = whole.includes(copy.idOf(table));
      if (tx.dialect === 'postgres') await tx.query(`analyze ${scratch.path}`);
      const lacking = `from ${table.scope} as t where not exists (select 1 from ${scratch.path} as s where ${sameKey(table)})`;
      if (isWhole && (await tx.query(`select 1 ${lacking} limit 1`)).rowCount > 0) {
        const { path, key } = await this.#deletionsOf(tx, table, staged);
        await tx.query(
          `${table.verb('insert')} into ${path} (${listOf(key)}) select ${listOf(key)} ${lacking}`,
        );
      }
      const { deletions } = staged;
      if (tx.dialect === 'postgres' && deletions !== undefined) await tx.query(`analyze ${deletions.path}`);
      const columns = staged.hasRows === true ? one.columns : [];
      round.push({ ...one, columns, isWhole, deletions, isArchive: deletions === undefined });
    }
    await mergeStates(tx, round, copy.tables, keys).catch((error: unknown) =>
      nameStagedValue(tx, round, error),
    );
    // PostgreSQL drops them at the commit.
    if (tx.dialect === 'mysql') await this.drop(tx);
  }

  #loaded(copy: CopyTables): (LoadedTable & { readonly staged: Staged })[] {
    return copy.tables.flatMap((table) => {
      const staged = this.staged.get(copy.idOf(table));
      if (staged === undefined) return [];
      return [
        {
          table,
          staged,
          scratch: staged.scratch,
          columns: table.writable.filter(({ name }) => staged.given.has(name)),
          isArchive: copy.isArchive(table),
        },
      ];
    });
  }

  async drop(tx: SqlConnection): Promise<void> {
    for (const { scratch, deletions } of this.staged.values()) {
      const paths = deletions === undefined ? scratch.path : `${scratch.path}, ${deletions.path}`;
      await tx.query(`drop ${tx.dialect === 'mysql' ? 'temporary ' : ''}table ${paths}`);
    }
  }
}
