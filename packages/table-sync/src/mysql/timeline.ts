/**
 * Numbers the transactions of the log, and finds the last one that every later snapshot sees. Pure.
 *
 * The log has a transaction before its commit is complete, so no position that the server shows is safe by itself.
 *
 * - MySQL completes commits in the order of the log. So the incomplete ones are its last, and the server counts them.
 * - MariaDB shows the end of the last complete commit. A new file moves that place early, so it counts only at the end of a
 *   transaction. A checkpoint event vouches for all earlier files. Neither covers an `xa commit`, which is complete once its
 *   branch is no longer listed.
 *
 * A checkpoint event moves MariaDB's place too. If it follows the last transaction, nothing can prove that commit until another
 * one comes. The transaction then stays pending. Should its commit end later, the place moves back to it.
 */
import { FIRST_OFFSET } from '../binlog/dump.js';
import type { LogPosition } from '../binlog/entries.js';
import { comparePlaces, type FileOffset } from './position.js';

/** The server's answers about its commits, all from before a snapshot. The second was read after `place`. */
export type CommitProbe =
  | { readonly place: FileOffset; readonly committing: number }
  | { readonly place: FileOffset; readonly prepared: readonly string[] };

/** The log between a transaction and the next. */
export interface Boundary {
  /** The number of the transaction, counted from the start of the reading. */
  readonly sequence: number;
  readonly end: LogPosition;
  /** The latest place that is known to come before the next transaction. */
  last: LogPosition;
  /** The start of the oldest XA branch that was open here. */
  readonly oldestBranch: LogPosition | undefined;
  /** The branch that the transaction prepared or ended. */
  readonly branch?: { readonly xid: string; readonly isCommit: boolean } | undefined;
}

/** Bounds the memory. A probe that is older than these proves nothing. */
const KEPT_BOUNDARIES = 20_000;

/** The recent transactions. */
export class Timeline {
  /** The last boundary that every new snapshot has passed. Undefined until one is known. */
  safe: Boundary | undefined;
  latest: Boundary;
  /** Whether the last probe was behind a checkpoint event that hides the end of an unproven transaction. */
  isHidden = false;
  /** Consecutive boundaries up to `latest`. */
  #recent: Boundary[];
  /** The last transaction that a checkpoint event vouches for. */
  #checkpointed = -1;
  /** Listed branches whose `xa commit` may be in a part of the log that is not in `#recent`. */
  #doubtful: 'all' | readonly string[] = 'all';

  constructor(start: LogPosition) {
    this.latest = { sequence: 0, end: start, last: start, oldestBranch: undefined };
    this.#recent = [this.latest];
  }

  /** The number of `safe`, or -1. */
  get safeSequence(): number {
    return this.safe?.sequence ?? -1;
  }

  /** The listed branches that keep `safe` from moving. */
  get doubtful(): readonly string[] {
    return this.#doubtful === 'all' ? [] : this.#doubtful;
  }

  /** Notes the end of a transaction. */
  add(end: LogPosition, oldestBranch: LogPosition | undefined, branch?: Boundary['branch']): void {
    this.latest = { sequence: this.latest.sequence + 1, end, last: end, oldestBranch, branch };
    if (this.#recent.push(this.latest) < 2 * KEPT_BOUNDARIES) return;
    const dropped = this.#recent.splice(0, KEPT_BOUNDARIES);
    if (dropped.some((one) => one.branch?.isCommit === true)) this.#doubtful = 'all';
  }

  /** Notes that an earlier run has proven the latest boundary safe. */
  resumeHere(): void {
    this.#doubtful = [];
    this.#moveTo(this.latest);
  }

  /** Notes a checkpoint event. */
  checkpoint(file: string): void {
    const vouched = this.#at({ file, offset: FIRST_OFFSET });
    this.#checkpointed = Math.max(this.#checkpointed, vouched?.sequence ?? -1);
  }

  /** Moves `safe` as far as a probe proves. The log must have been read up to its place. */
  advance(probe: CommitProbe, isOpen: (xid: string) => boolean): void {
    const at = this.#at(probe.place);
    this.isHidden = false;
    if (at === undefined) return;
    if ('committing' in probe) {
      this.#moveTo(this.#numbered(at.sequence - probe.committing));
      return;
    }
    const isAtEnd = at.sequence > 0 && comparePlaces(at.end, probe.place) === 0;
    // A later commit may have begun after the branches were listed.
    let sequence = isAtEnd ? at.sequence : Math.min(at.sequence, this.#checkpointed);
    let isCommitting = false;
    const unknown: string[] = [];
    for (const xid of probe.prepared) {
      const last = this.#recent.findLast((one) => one.branch?.xid === xid && one.sequence <= at.sequence);
      if (last === undefined && !isOpen(xid)) unknown.push(xid);
      if (last?.branch?.isCommit !== true) continue;
      sequence = Math.min(sequence, last.sequence - 1);
      isCommitting = true;
    }
    const doubtful = this.#doubtful;
    this.#doubtful = doubtful === 'all' ? unknown : unknown.filter((xid) => doubtful.includes(xid));
    if (this.#doubtful.length > 0) return;
    this.#moveTo(this.#numbered(sequence));
    const isUnproven = this.safe !== undefined && this.safe !== at;
    this.isHidden = isUnproven && !isAtEnd && !isCommitting && at.end.file === probe.place.file;
  }

  /** The number of the last transaction before a place, or -1 if it is no longer known. */
  sequenceAt(place: FileOffset): number {
    return this.#at(place)?.sequence ?? -1;
  }

  #at(place: FileOffset): Boundary | undefined {
    return this.#recent.findLast(({ end }) => comparePlaces(end, place) <= 0);
  }

  #numbered(sequence: number): Boundary | undefined {
    return this.#recent[sequence - (this.#recent[0]?.sequence ?? 0)];
  }

  #moveTo(boundary: Boundary | undefined): void {
    if (boundary === undefined) return;
    this.safe = boundary;
    this.#recent = this.#recent.slice(this.#recent.indexOf(boundary));
  }
}
