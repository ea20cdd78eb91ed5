/** The comparison of a copy with its original, and the repair. */
import { optionNames } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import type { SqlTable } from './sql-table.js';
import { type ValidationOptions, validator } from './validation.js';

/** Options of {@link reconcile}. Pass the checks of `synchronize`, or the rows that it quarantined are copied. */
export interface ReconcileOptions extends ValidationOptions<SqlRow> {
  readonly from: SqlTable;
  readonly to: SqlTable;
  /** Ends the repair after the rows under way. */
  readonly signal?: AbortSignal;
}

/** Each look at ranges scans both tables, and holds the keys of these ranges in memory. */
const RANGES_AT_A_TIME = 16;
const ROWS_AT_A_TIME = 512;

/** The differences that {@link reconcile} found. */
export interface Reconciliation {
  /** Rows that were missing or too old, and are as in the source now. */
  readonly repaired: number;
  /** Rows that the source does not have, and were deleted. */
  readonly removed: number;
  /** Keys whose version is higher in the target than in the source. They were left alone: somebody else writes there. */
  readonly conflicts: readonly string[];
}

/**
 * Compares two tables by the hashes of up to 256 ranges of keys, and makes the target equal where they differ. Only rows of
 * ranges that differ travel. Both tables may change meanwhile: a row that is newer in the target is never overwritten.
 *
 * Keys and versions are compared, no other column.
 */
export async function reconcile(options: ReconcileOptions): Promise<Reconciliation> {
  optionNames('options', options, {
    from: true,
    to: true,
    signal: true,
    schema: true,
    validate: true,
    quarantine: true,
  });
  const { from, to, signal } = options;
  const valid = validator(options);
  const [wanted, present] = await Promise.all([from.digests(), to.digests()]);
  const differing = [...new Set([...wanted.keys(), ...present.keys()])].filter(
    (range) => wanted.get(range) !== present.get(range),
  );
  let repaired = 0;
  let removed = 0;
  const conflicts: string[] = [];
  for (const ranges of parts(differing, RANGES_AT_A_TIME, signal)) {
    // The target first: a change that arrives in between is then newer in the source, and is only copied once more.
    const copies = await to.versions(ranges);
    const originals = await from.versions(ranges);
    const stale = [...originals].filter(([key, version]) => (copies.get(key) ?? -Infinity) < version);
    for (const part of parts(stale, ROWS_AT_A_TIME, signal)) {
      const changes = await valid(await from.read(part.map(([key]) => key)));
      repaired += changes.length - (await to.repair(changes)).length;
    }
    const extra = [...copies].filter(([key]) => !originals.has(key));
    for (const part of parts(extra, ROWS_AT_A_TIME, signal)) {
      const deletions = await valid(part.map(([key, version]) => ({ key, version, row: undefined })));
      removed += deletions.length - (await to.repair(deletions)).length;
    }
    for (const [key, version] of copies) if ((originals.get(key) ?? Infinity) < version) conflicts.push(key);
  }
  return { repaired, removed, conflicts };
}

function* parts<T>(items: readonly T[], size: number, signal: AbortSignal | undefined): Generator<T[]> {
  for (let from = 0; from < items.length; from += size) {
    signal?.throwIfAborted();
    yield items.slice(from, from + size);
  }
}
