/**
 * The rows that may differ between the copy and the source. Pure.
 *
 * Everything here has a `sequence`: the number of the last transaction that gave a reason for it. It is forgotten once a round has
 * stored a snapshot that certainly saw that transaction.
 */
import type { RowChange, RowImage } from '../binlog/entries.js';
import { joinKey } from '../tables/table.js';
import type { SourceColumn } from './catalog.js';
import { type Link, reachedBy, type WatchedTable } from './table-graph.js';

/** The reason for reading a table whole. */
export interface WholeMark {
  readonly sequence: number;
  readonly reason: string;
}

/** Stands for values of a link that the log did not show, or that were too many. No JSON array is spelled like this. */
export const UNKNOWN_VALUES = '?';

/** About 600,000 integer keys. */
const MAX_BYTES = 48 * 2 ** 20;
const ENTRY_BYTES = 72;

/** Texts with their sequences. */
class Sequenced extends Map<string, number> {
  bytes = 0;
}

/** The changes of the log that a round has yet to read, or those of one open XA branch. */
export class Pending {
  readonly keys = new Map<WatchedTable, Sequenced>();
  readonly whole = new Map<WatchedTable, WholeMark>();
  /** The links whose action a logged change has set off. */
  readonly fired = new Map<Link, number>();
  /** For each link, the values of its parent's columns that an action may have looked for or written, as JSON arrays. */
  readonly values = new Map<Link, Sequenced>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.keys.size + this.whole.size + this.fired.size + this.values.size === 0;
  }

  /** Notes a changed row of the log. */
  addRow(table: WatchedTable, change: RowChange, sequence: number): void {
    const { before } = change;
    const after = change.after?.map((value, index) => (value === undefined ? before?.[index] : value));
    if (table.isFollowed) this.#addKeys(table, before, after, sequence);
    if (table.toChildren.length > 0) this.#addCascadeStarts(table, before, after, sequence);
  }

  addKey(table: WatchedTable, key: string, sequence: number): void {
    if ((this.whole.get(table)?.sequence ?? -1) < sequence) this.#add(this.keys, table, key, sequence);
  }

  /** Has a table read whole, if it is followed. */
  markWhole(table: WatchedTable, mark: WholeMark): void {
    if (table.isFollowed && (this.whole.get(table)?.sequence ?? -1) < mark.sequence)
      this.whole.set(table, mark);
  }

  /** Has all tables read whole that the actions of some links can reach. */
  markReached(links: Iterable<Link>, mark: WholeMark): void {
    for (const { child } of reachedBy(links)) this.markWhole(child, mark);
  }

  /** Has a table read whole whose changes are unknown, and all that those may have cascaded to. */
  markUnknown(table: WatchedTable, mark: WholeMark): void {
    this.markWhole(table, mark);
    this.markReached(table.toChildren, mark);
    for (const link of table.toChildren) this.#add(this.values, link, UNKNOWN_VALUES, mark.sequence);
  }

  /** Takes over the changes of a branch at its commit. */
  addBranch(branch: Pending, sequence: number): void {
    for (const [table, { reason }] of branch.whole) this.markWhole(table, { sequence, reason });
    for (const link of branch.fired.keys()) this.fired.set(link, sequence);
    for (const [table, keys] of branch.keys) for (const key of keys.keys()) this.addKey(table, key, sequence);
    for (const [link, values] of branch.values)
      for (const text of values.keys()) this.#add(this.values, link, text, sequence);
  }

  /** Forgets what the transactions up to `sequence` have asked for. */
  forget(sequence: number): void {
    for (const [table, mark] of this.whole) if (mark.sequence <= sequence) this.whole.delete(table);
    for (const [link, noted] of this.fired) if (noted <= sequence) this.fired.delete(link);
    for (const owners of [this.keys, this.values] as Map<object, Sequenced>[])
      for (const [owner, texts] of [...owners]) {
        this.#bytes -= texts.bytes;
        owners.delete(owner);
        for (const [text, noted] of texts) if (noted > sequence) this.#add(owners, owner, text, noted);
      }
  }

  /** Notes the row's former key, and its new one if that differs. */
  #addKeys(
    table: WatchedTable,
    before: RowImage | undefined,
    after: RowImage | undefined,
    sequence: number,
  ): void {
    const { length } = table.key;
    const isMoved = before === undefined || after?.some((value, at) => at < length && value !== before[at]);
    if (before !== undefined) this.#addImage(table, before, sequence);
    if (after !== undefined && isMoved === true) this.#addImage(table, after, sequence);
  }

  /** Notes the links that the change sets off, and the values by which to search for the row's children. */
  #addCascadeStarts(
    table: WatchedTable,
    before: RowImage | undefined,
    after: RowImage | undefined,
    sequence: number,
  ): void {
    const isUpdate = before !== undefined && after !== undefined;
    const changes = (columns: readonly SourceColumn[]): boolean =>
      !isUpdate ||
      columns.some((column) => {
        const at = table.read.indexOf(column);
        return at < 0 || before[at] !== after[at];
      });
    const changesParent = table.toParents.some(({ columns }) => changes(columns));
    for (const link of table.toChildren) {
      const changesReferred = changes(link.parentColumns);
      const action = before === undefined ? 'none' : after === undefined ? link.onDelete : link.onUpdate;
      const fires = changesReferred && action !== 'none';
      // A cascade from a parent may reach this row, or its children, by a value that no snapshot has.
      const mayHideCascade = changesParent || (changesReferred && table.toParents.length > 0);
      if (fires) this.fired.set(link, sequence);
      if (!fires && !mayHideCascade) continue;
      for (const image of [before, after]) if (image !== undefined) this.#addValues(link, image, sequence);
    }
  }

  #addImage(table: WatchedTable, image: RowImage, sequence: number): void {
    const texts = image.length === table.key.length ? image : image.slice(0, table.key.length);
    if (texts.every((text) => typeof text === 'string')) this.addKey(table, joinKey(texts), sequence);
    else
      this.markWhole(table, {
        sequence,
        reason: `the log has a key of ${table.name} that cannot be looked up`,
      });
  }

  #addValues(link: Link, image: RowImage, sequence: number): void {
    const values = link.parentColumns.map((column) => image[link.parent.read.indexOf(column)]);
    if (values.includes(null)) return;
    this.#add(
      this.values,
      link,
      values.includes(undefined) ? UNKNOWN_VALUES : JSON.stringify(values),
      sequence,
    );
  }

  #add<Owner>(owners: Map<Owner, Sequenced>, owner: Owner, text: string, sequence: number): void {
    const texts = owners.getOrInsertComputed(owner, () => new Sequenced());
    const noted = texts.get(text);
    texts.set(text, Math.max(sequence, noted ?? sequence));
    if (noted !== undefined) return;
    const bytes = ENTRY_BYTES + text.length;
    texts.bytes += bytes;
    this.#bytes += bytes;
    if (this.#bytes > MAX_BYTES) this.#dropLargest();
  }

  /** Replaces the largest set of keys or values by a mark that stands for all of them. */
  #dropLargest(): void {
    const [owner, texts] = [...this.keys, ...this.values].reduce((a, b) =>
      a[1].bytes >= b[1].bytes ? a : b,
    );
    let sequence = 0;
    for (const noted of texts.values()) sequence = Math.max(sequence, noted);
    this.#bytes -= texts.bytes;
    if ('parent' in owner) {
      this.values.delete(owner);
      this.#add(this.values, owner, UNKNOWN_VALUES, sequence);
    } else {
      this.keys.delete(owner);
      this.markWhole(owner, {
        sequence,
        reason: `too many rows of ${owner.name} have changed to keep their keys`,
      });
    }
  }
}
