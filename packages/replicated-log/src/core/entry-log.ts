import type { Entry, Index, SnapshotMeta, Term } from '@quorate/durable-log';
import { InvalidOptionError } from '@quorate/runtime';
import type { Recovered } from '../contract.js';

/**
 * The uncompacted entries of a log, in memory, with the indices up to which they are durable, committed and applied.
 *
 * ```
 *   1 … first ─────── applied ─────── commit ─────── last
 *   └ compacted       └ snapshots     └ never        └ may be
 *                       stand here      truncated      truncated
 * ```
 *
 * Invariants: `snapshot.index <= stable <= last`, `commit <= last`; entries are dense from `first` to `last`; the
 * term of `first - 1` is known.
 */
export class EntryLog {
  private entries: Entry[];
  /** How many entries at the head of the array were compacted; they are cut off in large steps. */
  private dead = 0;
  private base: Index;
  private baseTerm: Term;
  /** Entries up to here are durable on this node. */
  stable: Index;
  commit: Index;
  applied: Index;
  /** The newest snapshot of the storage. */
  snapshot: SnapshotMeta | undefined;

  /** `base` is the entry before the first of `entries`. */
  constructor(
    snapshot: SnapshotMeta | undefined,
    entries: readonly Entry[],
    base: { readonly index: Index; readonly term: Term },
  ) {
    this.snapshot = snapshot;
    this.base = base.index;
    this.baseTerm = base.term;
    this.entries = [...entries];
    this.stable = this.last;
    this.commit = snapshot?.index ?? 0;
    this.applied = this.commit;
  }

  /** The log as the storage had it before a restart; an empty one on a node that starts for the first time. */
  static recover(recovered: Recovered | undefined): EntryLog {
    if (recovered === undefined) return new EntryLog(undefined, [], { index: 0, term: 0 });
    const { loaded, entries } = recovered;
    const { first, snapshot } = loaded;
    if (first === 1) return new EntryLog(snapshot, entries, { index: 0, term: 0 });
    if (snapshot?.index === first - 1) return new EntryLog(snapshot, entries, snapshot);
    // The term of the entry before the first is lost, so the first entry serves as the base.
    const [base, ...rest] = entries;
    if (base === undefined)
      throw new InvalidOptionError('recovered.entries', entries, 'all from loaded.first on');
    return new EntryLog(snapshot, rest, base);
  }

  /** The index of the first entry that is held, or would be. */
  get first(): Index {
    return this.base + 1;
  }

  get last(): Index {
    return this.base + this.entries.length - this.dead;
  }

  get lastTerm(): Term {
    return this.term(this.last) ?? 0;
  }

  /** The term of an entry; undefined if it is compacted or does not exist. */
  term(index: Index): Term | undefined {
    if (index === this.base) return this.baseTerm;
    return this.entry(index)?.term;
  }

  entry(index: Index): Entry | undefined {
    return index <= this.base ? undefined : this.entries[index - this.base - 1 + this.dead];
  }

  has(index: Index, term: Term): boolean {
    return this.term(index) === term;
  }

  /**
   * Whether a log that ends there is at least as up to date as this one: the later last term wins, and for equal terms
   * the longer log.
   */
  isUpToDate(lastIndex: Index, lastTerm: Term): boolean {
    const own = this.lastTerm;
    return lastTerm > own || (lastTerm === own && lastIndex >= this.last);
  }

  append(entry: Entry): void {
    this.entries.push(entry);
  }

  /** Removes `from` and all later entries. */
  truncate(from: Index): void {
    if (from <= this.commit)
      throw new Error(`invariant: entry ${String(from)} is committed and would be truncated`);
    this.entries.length = from - this.base - 1 + this.dead;
    this.stable = Math.min(this.stable, from - 1);
  }

  /** Entries from `from` below `to`, as many as fit into `maxBytes` but at least one. */
  slice(from: Index, to: Index, maxBytes: number): Entry[] {
    const start = from - this.base - 1 + this.dead;
    const end = Math.min(to, this.last + 1) - this.base - 1 + this.dead;
    let bytes = 0;
    let at = start;
    for (; at < end; at++) {
      const entry = this.entries[at];
      // Small commands consist mostly of overhead. If it were not counted, one message would hold thousands of them.
      if (entry !== undefined)
        bytes += entry.data.length + 3 * (entry.id?.length ?? 0) + ENTRY_OVERHEAD_BYTES;
      if (bytes > maxBytes && at > start) break;
    }
    return this.entries.slice(start, at);
  }

  /** Forgets entries up to `to`, which the snapshot `meta` of the storage covers. */
  compact(meta: SnapshotMeta, to: Index): void {
    if (this.snapshot === undefined || meta.index >= this.snapshot.index) this.snapshot = meta;
    const cut = Math.min(to, meta.index, this.applied, this.stable);
    if (cut <= this.base) return;
    const count = cut - this.base;
    this.baseTerm = this.term(cut) ?? meta.term;
    this.dead += count;
    this.base = cut;
    // Cutting the array copies the entries that remain. Waiting until half of it is dead makes that cost constant per
    // entry.
    if (this.dead > 1_024 && this.dead * 2 > this.entries.length) {
      this.entries = this.entries.slice(this.dead);
      this.dead = 0;
    } else {
      this.entries.fill(RELEASED, this.dead - count, this.dead);
    }
  }

  /** Replaces everything by a snapshot that a leader sent. */
  restore(meta: SnapshotMeta): void {
    this.entries = [];
    this.dead = 0;
    this.base = meta.index;
    this.baseTerm = meta.term;
    this.snapshot = meta;
    this.stable = meta.index;
    this.commit = meta.index;
  }
}

/** Replaces a compacted entry, so that its data can be garbage-collected. */
const RELEASED: Entry = { index: 0, term: 0, kind: 'noop', data: new Uint8Array() };

/** The most bytes that an entry takes in a message besides its command and its id. */
const ENTRY_OVERHEAD_BYTES = 24;
