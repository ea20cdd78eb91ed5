/**
 * The order of a repair of tables that refer to each other.
 *
 *     write, parents first ─► remove, children first ─► compare again
 *
 * Removals come last, so that none cascades to a row that has another parent in the source. A constraint may refuse a row until a
 * removal has freed its unique value, and that row is then exposed to the cascade. So every removal is followed by a comparison,
 * and the repair ends only after a round that removed no parent.
 */
import { cascadedKeys, type Removal } from './cascades.js';
import { contentsOf } from './differences.js';
import type { TableRepair } from './table-repair.js';

/** The steps that the command adds. */
interface Hooks {
  /** Called before each comparison of a table. `mayLackParents` says that rows of an earlier table are still missing. */
  readonly beforeComparison?: (repair: TableRepair, mayLackParents: boolean) => Promise<void>;
  /** Called before rows that others may refer to are removed. */
  readonly beforeRemovals?: (removals: readonly Removal[]) => Promise<void>;
}

const MAX_ROUNDS = 8;

/** Repairs tables of one copy, which are ordered parents first. */
export async function repairTables(all: readonly TableRepair[], hooks: Hooks = {}): Promise<void> {
  for (let [round, repairs] = [1, all]; repairs.length > 0; round++) {
    for (const [index, repair] of repairs.entries()) {
      const earlier = repairs.slice(0, index);
      const mayLackParents = earlier.some(({ isBlocked }) => isBlocked);
      await hooks.beforeComparison?.(repair, mayLackParents);
      await repair.compare();
      await repair.checkRemovals(() => cascadedTo(repair, earlier));
      await repair.write(mayLackParents);
    }
    const blocked = repairs.find(({ isBlocked }) => isBlocked);
    const removals = removalsOf(repairs);
    // In a later round, extra rows are those that the source has deleted meanwhile. Removing them would never end.
    if (blocked === undefined && (removals.length === 0 || round > 1)) return;
    if (blocked !== undefined && (removals.length === 0 || round === MAX_ROUNDS)) throw blocked.refusal;
    await hooks.beforeRemovals?.(removals);
    for (const repair of repairs.toReversed()) await repair.remove();
    repairs = all.filter(({ isBlocked, table }) => isBlocked || (table?.layout.parents.length ?? 0) > 0);
  }
}

const removalsOf = (repairs: readonly TableRepair[]): Removal[] =>
  repairs.flatMap(({ table, postponed: keys }) => (table && keys.length > 0 ? [{ table, keys }] : []));

/** The keys of a table that the removals from earlier tables will take. */
async function cascadedTo(
  { table, options: { to, timeoutMs, signal } }: TableRepair,
  earlier: readonly TableRepair[],
): Promise<ReadonlySet<string> | undefined> {
  const removals = removalsOf(earlier);
  if (table === undefined || removals.length === 0) return undefined;
  const tables = [...earlier.flatMap((repair) => repair.table ?? []), table];
  return (await contentsOf(to)?.scan((tx) => cascadedKeys(tx, removals, tables), timeoutMs, signal))?.get(
    table,
  );
}
