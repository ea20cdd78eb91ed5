/** Finds the keys in which two tables differ, with traffic in proportion to their number. */
import type { SqlRow } from '@quorate/sql';
import { type Column, sameValue } from '../tables/columns.js';
import { CONTENTS, type Contents, type SqlTable } from '../targets/sql-table.js';
import { ALL_KEYS, KEY_BITS, type Ranges, readDigests, readHashes } from '../tables/table-hashes.js';
import type { Table } from '../tables/table.js';

/** The keys that may differ. Rows that changed meanwhile, or that two servers spell differently, are among them. */
export interface Differences {
  /** Keys that only the copy has. */
  readonly extra: string[];
  /** Keys that the copy lacks, or has with other values. */
  readonly stale: string[];
  /** The number of rows in the copy. */
  size: number;
  readonly sameRow: (original: SqlRow, copy: SqlRow) => boolean;
}

/** Options of {@link findDifferences}. */
export interface Comparison {
  readonly from: SqlTable;
  readonly to: SqlTable;
  readonly compare?: 'values' | 'versions' | undefined;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** A range that differs is split into sixteen, until it has at most as many rows. */
const SPLIT_BITS = 4;
const LEAF_ROWS = 16;
/** Bounds the memory of one answer. */
const RANGES_AT_A_TIME = 4_096;
const KEYS_AT_A_TIME = 65_536;

/** The insides of a table of `sqlTable`; undefined for one of the user's own. */
export const contentsOf = (table: SqlTable): Contents | undefined =>
  (table as { readonly [CONTENTS]?: Contents })[CONTENTS];

interface Side {
  readonly contents: Contents;
  readonly table: Table;
  readonly columns: readonly Column[];
}

/** Compares digests of ranges of keys, and splits those that differ. Each step scans both tables. */
export async function findDifferences({
  from,
  to,
  compare,
  timeoutMs,
  signal,
}: Comparison): Promise<Differences> {
  const [ofSource, ofCopy] = [contentsOf(from), contentsOf(to)];
  if (ofSource === undefined || ofCopy === undefined) return byVersions(from, to, signal);
  const [original, copied] = [
    (await ofSource.describe()).checkReadable(),
    (await ofCopy.describe()).checkReadable(),
  ];
  const pairs = comparedColumns(original, copied, compare ?? (ofCopy.isMerged ? 'versions' : 'values'));
  const source: Side = { contents: ofSource, table: original, columns: pairs.map(([column]) => column) };
  const copy: Side = { contents: ofCopy, table: copied, columns: pairs.map(([, column]) => column) };
  const found: Differences = {
    extra: [],
    stale: [],
    size: 0,
    sameRow: (one, two) => pairs.every(([a, b]) => sameValue(a, one[a.name], b, two[b.name])),
  };

  async function compareKeys(within: Ranges): Promise<void> {
    if (within.ranges.length === 0) return;
    const hashes = ({ contents, table, columns }: Side): Promise<Map<string, string>> =>
      contents.scan((tx) => readHashes(tx, table, columns, within), timeoutMs, signal);
    // The copy first: a row that arrives in between is then no extra one.
    note(found, await hashes(copy), await hashes(source));
  }

  async function compareRanges(within: Ranges, bits: number): Promise<void> {
    const digests = ({ contents, table, columns }: Side): ReturnType<typeof readDigests> =>
      contents.scan((tx) => readDigests(tx, table, columns, within, bits), timeoutMs, signal);
    const [wanted, present] = await Promise.all([digests(source), digests(copy)]);
    if (within === ALL_KEYS) for (const { count } of present.values()) found.size += count;
    const large: number[] = [];
    let [small, keys] = [[] as number[], 0];
    for (const range of new Set([...wanted.keys(), ...present.keys()])) {
      const [a, b] = [wanted.get(range), present.get(range)];
      if (a?.count === b?.count && a?.sum === b?.sum) continue;
      const rows = Math.max(a?.count ?? 0, b?.count ?? 0);
      if (a !== undefined && b !== undefined && rows > LEAF_ROWS && bits < KEY_BITS) large.push(range);
      else if (small.push(range) === RANGES_AT_A_TIME || (keys += rows) >= KEYS_AT_A_TIME) {
        await compareKeys({ bits, ranges: small });
        [small, keys] = [[], 0];
      }
    }
    await compareKeys({ bits, ranges: small });
    for (const ranges of parts(large, RANGES_AT_A_TIME, signal))
      await compareRanges({ bits, ranges }, bits + SPLIT_BITS);
  }

  await compareRanges(ALL_KEYS, 8);
  return found;
}

/** The version, and the columns of the source that the copy has too. */
function comparedColumns(
  original: Table,
  copy: Table,
  compare: 'values' | 'versions',
): (readonly [Column, Column])[] {
  const names = (columns: readonly Column[]): string[] => columns.map(({ name }) => name);

  const special = names([...original.key, ...(original.version ? [original.version] : [])]);
  const others = names(original.columns).filter((name) => !special.includes(name));
  // A copy with a list of columns may have more or fewer of them than the source.
  copy.checkSource({
    ...original.describe(),
    columns: copy.naming.columns ?? others,
  });
  const shared =
    compare === 'values' ? others.filter((name) => copy.naming.columns?.includes(name) ?? true) : [];
  return [
    ...(original.version && copy.version ? [[original.version, copy.version] as const] : []),
    ...shared
      .map((name) => [original.column(name), copy.column(name)] as const)
      .filter(([, { generated }]) => !generated),
  ];
}

/** Compares tables that offer only the methods of `SqlTable`. */
async function byVersions(
  from: SqlTable,
  to: SqlTable,
  signal: AbortSignal | undefined,
): Promise<Differences> {
  const [wanted, present] = await Promise.all([from.digests(), to.digests()]);
  const found: Differences = { extra: [], stale: [], size: 0, sameRow: () => true };
  const all = [...new Set([...wanted.keys(), ...present.keys()])];
  for (const ranges of parts(all, 16, signal)) {
    if (ranges.every((range) => wanted.get(range) === present.get(range))) {
      found.size += ranges.reduce((sum, range) => sum + (Number.parseInt(present.get(range) ?? '') || 0), 0);
      continue;
    }
    const copies = await to.versions(ranges);
    found.size += copies.size;
    note(found, copies, await from.versions(ranges));
  }
  return found;
}

function note(
  { extra, stale }: Differences,
  copies: ReadonlyMap<string, unknown>,
  originals: ReadonlyMap<string, unknown>,
): void {
  for (const [key, hash] of originals) if (copies.get(key) !== hash) stale.push(key);
  for (const key of copies.keys()) if (!originals.has(key)) extra.push(key);
}

/** Splits a list. Throws the signal's reason between two parts. */
export function* parts<T>(
  items: readonly T[],
  size: number,
  signal: AbortSignal | undefined,
): Generator<T[]> {
  for (let from = 0; from < items.length; from += size) {
    signal?.throwIfAborted();
    yield items.slice(from, from + size);
  }
}
