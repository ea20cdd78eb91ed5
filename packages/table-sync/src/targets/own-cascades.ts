/**
 * Decides whether a row that a log deletes may be missing because the copy's own cascade has already taken it.
 *
 * A row without a key is found by its values, so it also seems to be missing when a foreign key of the copy has changed one of
 * them, as `on delete set null` does. The log goes on to insert the changed row, which would then be there twice.
 */
import type { SqlRow, SqlTransaction } from '@quorate/sql';
import type { Change } from '../contract.js';
import { type ChangingKey, changingKeysOf } from '../tables/foreign-keys.js';
import { deleteByValues } from '../tables/keyless-rows.js';
import type { Table } from '../tables/table.js';

class RowFound extends Error {}

/** The writes of one transaction that can set off the foreign keys of the copy. The sets have the `id`s of tables. */
export class OwnCascades {
  readonly #deleting = new Set<string>();
  readonly #moving = new Set<string>();
  /** With the columns of each table's key, which only a move changes. */
  readonly #updating = new Map<string, readonly string[]>();
  readonly #keys = new WeakMap<Table, readonly ChangingKey[]>();

  /** Records a batch, before it is stored. */
  note(
    truncated: readonly Table[],
    changes: readonly Change<SqlRow>[],
    tableOf: (change: Change<SqlRow>) => Table,
  ): void {
    for (const { layout } of truncated) this.#deleting.add(layout.id);
    for (const [index, change] of changes.entries()) {
      const table = tableOf(change);
      const { id } = table.layout;
      const endsMove = changes[index - 1]?.formerKey !== undefined;
      if (change.formerKey !== undefined) this.#moving.add(id);
      if (change.row === undefined) {
        if (!endsMove) this.#deleting.add(id);
      } else if (change.inserted !== true && !this.#updating.has(id)) {
        this.#updating.set(
          id,
          table.key.map(({ name }) => name),
        );
      }
    }
  }

  deletesFrom(id: string): boolean {
    return this.#deleting.has(id);
  }

  /** Whether a cascade may have taken the rows of `keys`, which the copy lacks. */
  async mayHaveTaken(tx: SqlTransaction, table: Table, keys: readonly string[]): Promise<boolean> {
    if (!table.layout.cascadingParents.some((id) => this.#deleting.has(id))) return false;
    if (table.key.length > 0) return true;
    const changed = await this.#changedColumns(tx, table);
    if (changed.length === 0) return true;
    // A cascade takes all rows of a parent. So a row that is left, and equal in all other columns, was changed instead.
    const others = table.writable.filter(({ name }) => !changed.includes(name)).map(({ name }) => name);
    const rest = keys.map((key) =>
      Object.entries(JSON.parse(key) as SqlRow).filter(([name]) => others.includes(name)),
    );
    if (rest.some((values) => values.length === 0)) return false;
    return !(await hasAnyRow(
      tx,
      table,
      rest.map((values) => JSON.stringify(Object.fromEntries(values))),
    ));
  }

  /** The columns of a table that its foreign keys may have changed. */
  async #changedColumns(tx: SqlTransaction, table: Table): Promise<string[]> {
    const keys = this.#keys.get(table) ?? (await changingKeysOf(tx, table));
    this.#keys.set(table, keys);
    const updates = ({ parent, columns }: ChangingKey): boolean => {
      const key = this.#updating.get(parent);
      return this.#moving.has(parent) || (key !== undefined && columns.some((name) => !key.includes(name)));
    };
    return keys
      .filter((key) => (key.onDelete && this.#deleting.has(key.parent)) || (key.onUpdate && updates(key)))
      .flatMap(({ ownColumns }) => ownColumns);
  }
}

/** Finds rows as a deletion does, and keeps them. */
async function hasAnyRow(tx: SqlTransaction, table: Table, rows: readonly string[]): Promise<boolean> {
  try {
    await tx.savepoint(async (inner) => {
      if ((await deleteByValues(inner, table, rows)) > 0) throw new RowFound();
    });
    return false;
  } catch (error) {
    if (error instanceof RowFound) return true;
    throw error;
  }
}
