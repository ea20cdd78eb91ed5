/** The merge step: decides what a target stores when changes meet its records. Pure. */
import { isDeepStrictEqual } from 'node:util';
import type { Change, Conflict } from '../contract.js';
import { hiddenDigits } from './exact-values.js';

/**
 * Chooses between a stored record and a change of it. `version`: the higher counter or hybrid time wins, and the stored record
 * at a tie. `key`: the last change to arrive wins. A function returns the record to keep; it has to be idempotent, because a
 * source may repeat changes.
 */
export type Merge<Row> = 'version' | 'key' | ((stored: Change<Row>, incoming: Change<Row>) => Change<Row>);

/** The result of {@link mergeChanges}. */
export interface Merged<Row> {
  /** Records to write or delete, at most one for a key. */
  readonly writes: readonly Change<Row>[];
  readonly conflicts: readonly Conflict<Row>[];
}

/** Merges changes, in their order, into the records that a target has for their keys and bases. For authors of targets. */
export function mergeChanges<Row>(
  records: readonly Change<Row>[],
  changes: readonly Change<Row>[],
  merge: Merge<Row> = 'version',
): Merged<Row> {
  return mergeInto(records, changes, merge, 'replace');
}

/** Like {@link mergeChanges}. With `keep`, a field that a change lacks keeps its stored value. */
export function mergeInto<Row>(
  records: readonly Change<Row>[],
  changes: readonly Change<Row>[],
  merge: Merge<Row>,
  missingFields: 'replace' | 'keep',
): Merged<Row> {
  const present = new Map(records.map((record) => [record.key, record]));
  const writes = new Map<string, Change<Row>>();
  const conflicts: Conflict<Row>[] = [];
  for (const change of changes) {
    const stored = present.get(change.key);
    const keeps = missingFields === 'keep' && stored !== undefined && change.row !== undefined;
    const incoming = completed(keeps ? { base: change.key, ...change } : change, present);
    if (incoming === undefined) {
      conflicts.push({ stored, incoming: change, kept: stored });
      continue;
    }
    let kept = incoming;
    if (stored !== undefined) {
      const order = compare(incoming, stored);
      if (order === 0 && sameRow(stored.row, incoming.row)) continue;
      if (typeof merge === 'function') kept = merge(stored, incoming);
      else if (merge === 'version' && order <= 0) kept = stored;
      if (order <= 0) conflicts.push({ stored, incoming, kept });
      if (kept === stored) continue;
    }
    writes.set(change.key, kept);
    if (kept.row === undefined) present.delete(change.key);
    else present.set(change.key, kept);
  }
  return { writes: [...writes.values()], conflicts };
}

/** The change with the fields of its base; undefined when the base is missing. */
function completed<Row>(
  { base, ...change }: Change<Row>,
  present: ReadonlyMap<string, Change<Row>>,
): Change<Row> | undefined {
  if (base === undefined) return change;
  const rest = present.get(base)?.row;
  const given = Object.entries(change.row ?? {}).filter(([, value]) => value !== undefined);
  return rest === undefined ? undefined : { ...change, row: { ...rest, ...Object.fromEntries(given) } };
}

/** Positive when `incoming` is newer. A deletion may carry the version of the record that it deletes. */
function compare<Row>(incoming: Change<Row>, stored: Change<Row>): number {
  if (incoming.version === undefined || stored.version === undefined) return 1;
  if (incoming.version < stored.version) return -1;
  return incoming.version > stored.version || incoming.row === undefined ? 1 : 0;
}

/** Compares the stored fields. Drivers differ in whether they return 1, '1', 1n or true. */
function sameRow(stored: unknown, incoming: unknown): boolean {
  if (typeof stored !== 'object' || stored === null) return stored === incoming;
  const fields = Object(incoming) as Record<string, unknown>;
  return Object.entries(stored).every(([name, value]) =>
    isDeepStrictEqual(comparable(value), comparable(fields[name])),
  );
}

function comparable(value: unknown): unknown {
  if (typeof value === 'boolean') return value ? '1' : '0';
  if (typeof value === 'number' || typeof value === 'bigint') return String(value);
  return typeof value === 'object' && value !== null ? [value, hiddenDigits(value)] : (value ?? null);
}
