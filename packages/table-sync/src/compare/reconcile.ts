/** The comparison of a copy with its original, and the repair. */
import { booleanOption, choiceOption, errorCode, numberOption, optionNames } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import type { Change } from '../contract.js';
import { contentsOf, type Differences, findDifferences, parts } from './differences.js';
import { SCAN_TIMEOUT_MS, type SqlTable } from '../targets/sql-table.js';
import { type ValidationOptions, validator } from '../run/validation.js';

/** Options of {@link reconcile}. Pass the checks of `synchronize`, or the rows that it quarantined are copied. */
export interface ReconcileOptions extends ValidationOptions<SqlRow> {
  readonly from: SqlTable;
  readonly to: SqlTable;
  /**
   * Compares all columns that both tables synchronise, or keys and versions alone.
   * @defaultValue 'values', and 'versions' if the target merges by a function
   */
  readonly compare?: 'values' | 'versions';
  /**
   * Counts the differences and changes nothing.
   * @defaultValue false
   */
  readonly dryRun?: boolean;
  /**
   * Leaves the rows that the source lacks. With foreign keys, repair parents first with this, and then children first without.
   * @defaultValue false
   */
  readonly keepExtra?: boolean;
  /**
   * The share of the copy's rows that may be removed, from 0 to 1. Above it nothing is changed: `TOO_MANY_REMOVALS`.
   * @defaultValue half of them, or ten rows if that is more
   */
  readonly maxRemovedShare?: number;
  /**
   * The deadline of one scan of a table, in milliseconds.
   * @defaultValue 600_000
   */
  readonly timeoutMs?: number;
  /** Ends the repair after the rows in progress. */
  readonly signal?: AbortSignal;
}

/** The differences that {@link reconcile} found. */
export interface Reconciliation {
  /** Rows that were missing, too old or different, and are as in the source now. */
  readonly repaired: number;
  /** Rows that the source does not have, and were deleted. */
  readonly removed: number;
  /** Keys whose version is higher in the target than in the source. They were left alone: somebody else writes there. */
  readonly conflicts: readonly string[];
}

type Changes = readonly Change<SqlRow>[];

const ROWS_AT_A_TIME = 512;
const ALWAYS_REMOVABLE = 10;
/** A repair may overwrite what a stream stored a moment before, so repaired rows are compared again. */
const RECHECKS = 3;
const OPTIONS = {
  from: true,
  to: true,
  compare: true,
  dryRun: true,
  keepExtra: true,
  maxRemovedShare: true,
  timeoutMs: true,
  signal: true,
  schema: true,
  validate: true,
  quarantine: true,
} as const;

/**
 * Compares two tables by hashes of ranges of keys, and makes the target equal where they differ. Only keys near a difference
 * travel. Both tables may change meanwhile: a row whose version is higher in the target is never overwritten.
 */
export async function reconcile(options: ReconcileOptions): Promise<Reconciliation> {
  optionNames('options', options, OPTIONS);
  const { from, to, compare, maxRemovedShare, signal } = options;
  const dryRun = booleanOption('dryRun', options.dryRun ?? false);
  const keepExtra = booleanOption('keepExtra', options.keepExtra ?? false);
  const timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? SCAN_TIMEOUT_MS, { min: 1 });
  if (compare !== undefined) choiceOption('compare', compare, ['values', 'versions']);
  if (maxRemovedShare !== undefined) numberOption('maxRemovedShare', maxRemovedShare, { min: 0, max: 1 });
  const valid = validator(dryRun ? { ...options, quarantine: () => undefined } : options);
  const overwrite = contentsOf(to)?.overwrite ?? to.repair;

  const found = await findDifferences({ from, to, compare, timeoutMs, signal });
  if (!dryRun && !keepExtra) checkRemovals(found, maxRemovedShare);
  const result = { repaired: 0, removed: 0, conflicts: [] as string[] };

  async function repair(changes: Changes): Promise<void> {
    const refused = new Set((dryRun ? [] : await overwrite(changes)).map(({ incoming }) => incoming.key));
    for (const { key, row } of changes)
      if (!refused.has(key)) result[row === undefined ? 'removed' : 'repaired']++;
    for (let [round, written] = [0, changes]; !dryRun && round < RECHECKS && written.length > 0; round++) {
      written = await valid(
        await repairsOf(
          options,
          found,
          written.map(({ key }) => key),
          [],
        ),
      );
      if (written.length > 0) await overwrite(written);
    }
  }

  // Removals come first, because they free unique values. Rows that swap such values are repaired together at the end.
  const entangled: Change<SqlRow>[] = [];
  for (const keys of parts([...(keepExtra ? [] : found.extra), ...found.stale], ROWS_AT_A_TIME, signal)) {
    const changes = await valid(await repairsOf(options, found, keys, result.conflicts));
    await repair(changes).catch((error: unknown) => {
      if (errorCode(error) !== 'UNIQUE_CONFLICT') throw error;
      entangled.push(...changes);
    });
  }
  if (entangled.length > 0) await repair(entangled);
  return result;
}

/** Reads rows of both tables, and returns the changes that make them equal. Adds keys that are ahead to `conflicts`. */
async function repairsOf(
  { from, to, keepExtra }: ReconcileOptions,
  { sameRow }: Differences,
  keys: readonly string[],
  conflicts: string[],
): Promise<Changes> {
  const byKey = (rows: Changes): Map<string, Change<SqlRow>> => new Map(rows.map((row) => [row.key, row]));
  // The target first: a change that arrives in between is then newer in the source, and is only copied once more.
  const copies = byKey(await to.read(keys));
  const originals = byKey(await from.read(keys));
  return keys.flatMap((key) => {
    const [original, copy] = [originals.get(key), copies.get(key)];
    if (original === undefined)
      return copy === undefined || keepExtra === true ? [] : [{ key, version: copy.version, row: undefined }];
    if (copy === undefined || (copy.version ?? Infinity) < (original.version ?? -Infinity)) return [original];
    if ((copy.version ?? -Infinity) > (original.version ?? Infinity)) conflicts.push(key);
    else if (!sameRow(original.row ?? {}, copy.row ?? {})) return [original];
    return [];
  });
}

function checkRemovals({ extra, size }: Differences, share: number | undefined): void {
  if (extra.length <= (share === undefined ? Math.max(ALWAYS_REMOVABLE, size / 2) : share * size)) return;
  throw new OutboxError(
    'TOO_MANY_REMOVALS',
    `the source lacks ${extra.length} of the copy's ${size} rows, so nothing was changed. Check that it is the right source; ` +
      'if so, raise maxRemovedShare',
  );
}
