/** A new load of some tables, collected in temporary tables until it is merged into the copy. It lives in one transaction. */
import type { SqlConnection, SqlRow, SqlTransaction } from '@quorate/sql';
import { unreadText } from '@quorate/sql/internal';
import { clearTables } from '../tables/clear-tables.js';
import type { ChangeBatch } from '../contract.js';
import type { CopyTables } from './copy-tables.js';
import { idOf } from '../tables/log-table.js';
import { mergeLoad } from './merge-load.js';
import { OwnCascades } from './own-cascades.js';
import { type Copy, loadRows, replayChanges } from './replay-log.js';
import { listOf } from '../tables/statements.js';
import type { Table } from '../tables/table.js';

interface Staged {
  readonly scratch: Table;
  /** The columns that the load has values for. The copy's other columns keep theirs. */
  readonly given: Set<string>;
}

/** The part of a table's name that fits into that of its temporary table, in characters of up to four bytes. */
const NAME_LENGTH = 12;

const typesOf = ({ columns, key }: Table): string =>
  JSON.stringify([key.map(({ name }) => name), columns.map(({ name, type }) => [name, type])]);

/** The temporary tables of one load. */
export class Staging {
  private constructor(private readonly staged: ReadonlyMap<string, Staged>) {}

  /** In PostgreSQL this takes no lock on the copy's tables, so they can be altered meanwhile. */
  static async create(tx: SqlConnection, copy: CopyTables, tables: readonly Table[]): Promise<Staging> {
    const staged = new Map<string, Staged>();
    for (const [index, table] of tables.entries()) {
      const scratch = table.scratch(
        `${Array.from(table.naming.table).slice(0, NAME_LENGTH).join('')} (load ${index})`,
      );
      const { path, columns, key, version } = scratch;
      const primaryKey = key.length === 0 ? [] : [`primary key (${listOf(key)})`];
      if (tx.dialect === 'postgres') {
        const definitions = [...columns.map(({ quoted, type }) => `${quoted} ${type}`), ...primaryKey];
        await tx.query(`create temporary table ${path} (${definitions.join(', ')}) on commit drop`);
      } else {
        // A rollback leaves the table on the pool's connection.
        await tx.query(`drop temporary table if exists ${path}`);
        const keys = primaryKey.map((definition) => `(${definition})`).join();
        await tx.query(
          `create temporary table ${path} ${keys} select ${listOf(columns)} from ${table.path} limit 0`,
        );
      }
      const given = new Set([...key, ...(version ? [version] : [])].map(({ name }) => name));
      staged.set(copy.idOf(table), { scratch, given });
    }
    return new Staging(staged);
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

  /** Whether the copy's tables still have the keys and types that the rows were converted to. */
  fits(copy: CopyTables): boolean {
    return [...this.staged].every(([id, { scratch }]) =>
      copy.named([id]).some((table) => typesOf(table.scratch(id)) === typesOf(scratch)),
    );
  }

  /** Makes the copy's tables equal to the load, and ends it. Resolves with the tables that lacked rows. */
  async mergeInto(tx: SqlTransaction, copy: CopyTables): Promise<Table[]> {
    const pairs = copy.tables.flatMap((table) => {
      const staged = this.staged.get(copy.idOf(table));
      if (staged === undefined) return [];
      return [
        {
          table,
          scratch: staged.scratch,
          columns: table.writable.filter(({ name }) => staged.given.has(name)),
          isArchive: copy.isArchive(table),
        },
      ];
    });
    const grown = await mergeLoad(tx, pairs, copy.tables);
    await this.drop(tx);
    return grown;
  }

  async drop(tx: SqlConnection): Promise<void> {
    for (const { scratch } of this.staged.values())
      await tx.query(`drop ${tx.dialect === 'mysql' ? 'temporary ' : ''}table ${scratch.path}`);
  }
}
