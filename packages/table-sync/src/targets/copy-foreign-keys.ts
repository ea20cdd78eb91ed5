/**
 * The foreign keys of a copy that takes states.
 *
 * States do not say in which order the source changed its rows, so the copy's own actions cannot repeat what the source's did.
 * They must never reach a followed row. A round makes sure of that for keys to a primary key; other keys with actions are refused.
 */
import type { SqlConnection } from '@quorate/sql';
import type { SourceTable } from '../contract.js';
import { OutboxError } from '../errors.js';
import type { Column } from '../tables/columns.js';
import {
  type CatalogKey,
  type KeyEnd,
  readForeignKeys,
  readForeignKeyStamp,
} from '../tables/foreign-key-catalog.js';
import type { Table } from '../tables/table.js';

/** A table of the copy, and its table of the source. */
export interface Followed {
  readonly table: Table;
  readonly source: SourceTable;
}

/** A key between two followed tables. */
export interface InnerKey extends CatalogKey {
  readonly child: KeyEnd & { readonly table: Table };
  readonly parent: KeyEnd & { readonly table: Table };
}

const acts = ({ onDelete, onUpdate }: CatalogKey): boolean => onDelete !== 'refuse' || onUpdate !== 'refuse';
const isInKey = ({ key }: Table, column: string): boolean => key.some(({ quoted }) => quoted === column);

/** Whether a key refers to all columns of the primary key, so that no other row can take the place of a deleted parent. */
export const coversKey = ({ parent }: InnerKey): boolean =>
  parent.table.key.every(({ quoted }) => parent.columns.includes(quoted));

/** Whether a key refers only to columns of the primary key, which no update changes. */
export const staysInKey = ({ parent: { table, columns } }: CatalogKey): boolean =>
  table !== undefined && columns.every((column) => isInKey(table, column));

/** SQL that is true if row `child` refers to row `parent`, in the columns of the parent that pass `only`. */
export function refers(key: CatalogKey, child: string, parent: string, only?: readonly Column[]): string {
  return key.parent.columns
    .flatMap((column, at) =>
      only?.some(({ quoted }) => quoted === column) === false
        ? []
        : `${parent}.${column} = ${child}.${key.child.columns[at] ?? ''}`,
    )
    .join(' and ');
}

/** One reading of the keys. */
export class CopyForeignKeys {
  readonly #filled: ReadonlyMap<Table, readonly Column[]>;

  private constructor(
    private readonly all: readonly CatalogKey[],
    private readonly stamp: string,
    followed: readonly Followed[],
  ) {
    this.#filled = new Map(
      followed.map(({ table, source }) => [
        table,
        table.writable.filter(
          ({ name }) => source.columns.includes(name) || isInKey(table, table.column(name).quoted),
        ),
      ]),
    );
  }

  static async read(tx: SqlConnection, followed: readonly Followed[]): Promise<CopyForeignKeys> {
    const tables = followed.map(({ table }) => table);
    const stamp = await readForeignKeyStamp(tx, tables);
    return new CopyForeignKeys(await readForeignKeys(tx, tables), stamp, followed);
  }

  /** Whether MySQL still has these keys. In PostgreSQL, the stamps of the tables tell that. */
  async isCurrent(tx: SqlConnection): Promise<boolean> {
    return (await readForeignKeyStamp(tx, [...this.#filled.keys()])) === this.stamp;
  }

  /** The keys that a table has. */
  of(table: Table): CatalogKey[] {
    return this.all.filter(({ child }) => child.table === table);
  }

  /** The keys by which the source's values refer to a table. */
  innerTo(table: Table): InnerKey[] {
    return this.all.filter((key): key is InnerKey => key.parent.table === table && this.#isInner(key));
  }

  /** The keys by which the copy's own tables and columns refer to a table. The server follows them. */
  outerTo(table: Table): CatalogKey[] {
    return this.all.filter((key) => key.parent.table === table && !this.#isInner(key));
  }

  /** A `KEY_UNSUITABLE` for each key whose actions could change a followed row unnoticed. */
  obstacles(): OutboxError[] {
    const reached = this.#reachedOwnTables();
    return this.all.filter(acts).flatMap((key) => {
      const why = this.#objection(key, reached);
      if (why === undefined) return [];
      const { name, child } = key;
      return new OutboxError(
        'KEY_UNSUITABLE',
        `foreign key ${name} of ${child.path} ${why}, so its actions could change rows that the source has not changed. ` +
          'In the copy, drop the key, or make it `on delete no action on update no action`',
      );
    });
  }

  #objection(key: CatalogKey, reached: ReadonlySet<string>): string | undefined {
    const { child, parent, onDelete, onUpdate } = key;
    if (child.table === undefined) return undefined;
    const filled = this.#filledIn(child);
    if (filled === 0 && onDelete !== 'cascade') return undefined;
    if (parent.table === undefined)
      return reached.has(parent.path)
        ? `refers to ${parent.path}, which is not followed and which the keys of followed tables change`
        : undefined;
    if (!this.#isInner(key)) return 'has a column that is generated, or that the source does not fill';
    const isSafe = (onDelete === 'refuse' || coversKey(key)) && (onUpdate === 'refuse' || staysInKey(key));
    return isSafe
      ? undefined
      : `refers to (${parent.columns.join(', ')}), which is not the primary key of ${parent.path}`;
  }

  /** The paths of the tables that are not followed, and that a write to a followed table can change. */
  #reachedOwnTables(): Set<string> {
    const reached = new Set<string>();
    for (let size = -1; size < reached.size;) {
      size = reached.size;
      for (const { child, parent } of this.all.filter(acts))
        if (child.table === undefined && (parent.table !== undefined || reached.has(parent.path)))
          reached.add(child.path);
    }
    return reached;
  }

  #isInner(key: CatalogKey): key is InnerKey {
    return key.parent.table !== undefined && this.#filledIn(key.child) === key.child.columns.length;
  }

  /** The number of columns that get their values from the source. */
  #filledIn({ table, columns }: KeyEnd): number {
    const filled = (table && this.#filled.get(table)) ?? [];
    return filled.filter(({ quoted }) => columns.includes(quoted)).length;
  }
}

/** Lists the foreign keys of a copy for which it refuses states, each as a `KEY_UNSUITABLE`. Changes nothing. */
export async function foreignKeyObstacles(
  tx: SqlConnection,
  followed: readonly Followed[],
): Promise<OutboxError[]> {
  return (await CopyForeignKeys.read(tx, followed)).obstacles();
}
