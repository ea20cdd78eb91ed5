import type { Lineage } from '../core/lineage.js';
import { ReplicationError } from '../errors.js';
import type { Entry, StoredHead, StoredLog } from '../store.js';

/** Notes about a log that a node stores besides the entries. */
export interface LogNotes {
  /** The version of the stored data. A new or restored store has none. */
  readonly format?: number;
  /** The mode and the name of the group. A new or restored store belongs to none. */
  readonly group?: string;
  /** No primary takes back entries up to here. */
  readonly commit: number;
  /** Up to here, entries may be missing if their keys were written again by then. */
  readonly compacted: number;
  /** Up to here tombstones may be missing. */
  readonly reaped: number;
  /**
   * Only while the log ends before `reaped`: the lower `reaped` of another node that it has copied from meanwhile. It may have
   * values whose tombstones come after this position.
   */
  readonly sourceReaped?: number | undefined;
  /**
   * The log is complete once it reaches this entry. Entries copied earlier, when the log was new or far behind, may
   * have had gaps.
   */
  readonly completeAt: number;
  /** Whether the log was complete until it began to copy across entries that the primary had compacted. */
  readonly lagging?: boolean;
  /** Only in the modes quorum and multi-primary: this node's later writes have numbers above this one. */
  readonly writesBefore?: number;
  /** Whether the log has had a transaction or a value that expires. The store then has {@link EXTENDED_FORMAT}. */
  readonly extended?: boolean;
  /** Only without a primary: deletions up to this entry may be forgotten. */
  readonly forgotten?: number;
  /** Only in a causal group. */
  readonly causal?: CausalNotes;
  /** The backup that is being restored into the store, until that is done. */
  readonly restoring?: string;
  readonly lineage?: Lineage;
  /** Differs for each write: names the time since the store was opened, and counts all writes. */
  readonly stamp?: { readonly life: string; readonly count: number };
}

/** The state of a node in a causal group, besides its entries. */
export interface CausalNotes {
  /** Whether this node has a complete copy. A new disk has none. */
  readonly ready: boolean;
  /** All changes that the entries cover, as an encoded version vector. */
  readonly applied: string;
  /** The place that was reached in the log of each other member, and the disk that the log is on. */
  readonly pulled: Readonly<Record<string, { readonly disk: string; readonly after: number }>>;
  /** Changes are missing that their log had compacted. Reads wait until this version vector is applied. */
  readonly gap?: string | undefined;
}

/** The version of the stored data. A reader ignores the notes that it does not know. */
export const FORMAT = 1;
/** The version of a store that is `extended`. */
export const EXTENDED_FORMAT = 2;
/** The notes of an empty store. */
export const NEW: LogNotes = { commit: 0, compacted: 0, reaped: 0, completeAt: 0 };

/** Throws `STORE_CORRUPT` or `STORE_TOO_NEW`. */
export function notesOf({ notes }: Pick<StoredHead, 'notes'>): LogNotes {
  if (notes === '') return NEW;
  let parsed: LogNotes;
  try {
    parsed = { ...(JSON.parse(notes) as LogNotes) };
  } catch {
    throw corrupt('its notes are not JSON');
  }
  const { format = FORMAT, commit, compacted, reaped, completeAt } = parsed;
  if (format !== FORMAT && !(format === EXTENDED_FORMAT && parsed.extended === true)) {
    throw new ReplicationError(
      'STORE_TOO_NEW',
      `the store has format ${String(format)}, and this version reads up to ${String(EXTENDED_FORMAT)}: update @quorate/replication-adapters`,
    );
  }
  if (![commit, compacted, reaped, completeAt].every(Number.isSafeInteger))
    throw corrupt('its notes are incomplete');
  return parsed;
}

/** The lineage of a store. One without is taken by what it has; `first` is its first entry. */
export function lineageOf(head: StoredLog, first: Entry | undefined, newDisk: () => string): Lineage {
  const { lineage, group } = notesOf(head);
  const { last } = head;
  if (lineage !== undefined) return lineage;
  if (last === undefined) return { disk: newDisk(), began: 'empty' };
  if (group === undefined) return { disk: last.hash, began: 'restored', parent: '' };
  // Without a primary, the first entry only names the disk.
  const hasData = last.seq > 1 || last.value === undefined;
  return { disk: (first ?? last).hash, began: hasData ? 'legacy' : 'empty' };
}

/** The error for a store whose content is not what was written. */
export function corrupt(why: string): ReplicationError {
  return new ReplicationError(
    'STORE_CORRUPT',
    `the store is damaged: ${why}. Empty it and start the node again, which copies from the others. Restore a backup only if no member has the data`,
  );
}
