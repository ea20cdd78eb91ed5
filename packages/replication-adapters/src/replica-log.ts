import { chain, follows, START, type Position } from './core/position.js';
import { ReplicationError, StaleWriterError } from './errors.js';
import type { Entry, ReplicaStore, StoredHead } from './store.js';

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
   * The log is complete once it reaches this entry. Entries copied earlier, when the log was new or far behind, may
   * have had gaps.
   */
  readonly completeAt: number;
  /** Only in the modes quorum and multi-primary: this node's later writes have numbers above this one. */
  readonly writesBefore?: number;
  /** Only in a causal group. */
  readonly causal?: CausalNotes;
  /** The backup that is being restored into the store, until that is done. */
  readonly restoring?: string;
}

/** The state of a node in a causal group, besides its entries. */
export interface CausalNotes {
  /** Whether this node has a complete copy. A new disk has none. */
  readonly ready: boolean;
  /** All changes that the entries cover, as an encoded version vector. */
  readonly applied: string;
  /** The place that was reached in the log of each other member, and the disk that the log is on. */
  readonly pulled: Readonly<Record<string, { readonly disk: string; readonly after: number }>>;
}

const FORMAT = 1;
/** How many of the last entries are checked when a node starts. */
const CHECKED_ENTRIES = 10_000;
const PAGE_BYTES = 1024 * 1024;
const NEW: LogNotes = { commit: 0, compacted: 0, reaped: 0, completeAt: 0 };

/** Throws `STORE_CORRUPT` or `STORE_TOO_NEW`. */
export function notesOf({ notes }: StoredHead): LogNotes {
  if (notes === '') return NEW;
  let parsed: LogNotes;
  try {
    parsed = { ...(JSON.parse(notes) as LogNotes) };
  } catch {
    throw corrupt('its notes are not JSON');
  }
  const { format = FORMAT, commit, compacted, reaped, completeAt } = parsed;
  if (format !== FORMAT) {
    throw new ReplicationError(
      'STORE_TOO_NEW',
      `the store has format ${String(format)}, and this version reads ${String(FORMAT)}: update @quorate/replication-adapters`,
    );
  }
  if (![commit, compacted, reaped, completeAt].every(Number.isSafeInteger))
    throw corrupt('its notes are incomplete');
  return parsed;
}

/** The log of one node: its store, a cached copy of the store's head, and one write at a time. */
export class ReplicaLog {
  #epoch = 0;
  #notes = NEW;
  #last: Position & { readonly hash: string } = START;
  /** Whether the fields above match the store. */
  #known = false;
  /** How many cuts have begun, and how many of them the fields above reflect. */
  readonly #cuts = { begun: 0, loaded: 0 };
  #lastTurn: Promise<unknown> = Promise.resolve();

  private constructor(
    private readonly store: ReplicaStore,
    private readonly group: string,
  ) {}

  /** Refuses a store that is half restored, of another group or version, or corrupt. */
  static async open(store: ReplicaStore, group: string): Promise<ReplicaLog> {
    const log = new ReplicaLog(store, group);
    await log.#load();
    if (log.#notes.restoring !== undefined) {
      throw new ReplicationError(
        'RESTORE_UNFINISHED',
        'the store has only a part of a backup: call `restore` again, which continues, and then start the node',
      );
    }
    const { group: owner = group } = log.#notes;
    if (owner !== group) {
      throw new ReplicationError(
        'STORE_DIVERGED',
        `the store belongs to the group ${JSON.stringify(owner)}, not to ${JSON.stringify(group)}: correct the mode and the name, or give this node a store of its own`,
      );
    }
    await log.#checkChain();
    return log;
  }

  /** The highest epoch that this node promised or wrote. It writes nothing for a lower one. */
  get epoch(): number {
    return this.#epoch;
  }

  get notes(): LogNotes {
    return this.#notes;
  }

  get last(): Position & { readonly hash: string } {
    return this.#last;
  }

  /** Whether every entry up to the last one is here, or was replaced by a later write. */
  get complete(): boolean {
    return this.#last.seq > 0 && this.#last.seq >= this.#notes.completeAt;
  }

  /** Resolves when earlier writes are done and their outcome is known, even if they failed. */
  ready(): Promise<void> {
    return this.#inTurn(() => Promise.resolve());
  }

  /**
   * Promises to accept nothing of an epoch below this one. Returns false if this epoch or a higher one was promised
   * before.
   */
  promise(epoch: number): Promise<boolean> {
    return this.#inTurn(async () => {
      if (epoch <= this.#epoch) return false;
      await this.#append(epoch, [], this.#notes);
      return true;
    });
  }

  /** Appends changes after the last entry. Returns the new entries. */
  extend(
    epoch: number,
    changes: readonly Pick<Entry, 'atMs' | 'key' | 'value'>[],
    notes: Partial<LogNotes> = {},
  ): Promise<readonly Entry[]> {
    return this.#inTurn(async () => {
      let previous = this.#last;
      const entries = changes.map((change) => {
        const entry = chain(previous, { ...change, epoch });
        previous = entry;
        return entry;
      });
      await this.#append(epoch, entries, { ...this.#notes, ...notes });
      return entries;
    });
  }

  /** Appends entries of another node's log after `last`, which must still be the last one here. */
  adopt(epoch: number, last: Position, entries: readonly Entry[], notes: LogNotes): Promise<void> {
    return this.#inTurn(() => {
      this.#expect(epoch, last);
      return this.#append(epoch, entries, notes);
    });
  }

  /** Removes every entry above `keep`. `last` must still be the last one. */
  cut(epoch: number, last: Position, keep: number, notes: Partial<LogNotes> = {}): Promise<void> {
    return this.#inTurn(async () => {
      this.#expect(epoch, last);
      this.#cuts.begun++;
      const changed = { ...this.#notes, ...notes };
      await this.#attempt(() => this.store.truncate(this.#headOf(epoch, changed), last.seq, keep));
      this.#known = false;
      await this.#load();
    });
  }

  /** Repeats a read of several steps until no cut came between them. */
  async withoutCut<T>(read: () => Promise<T>): Promise<T> {
    for (;;) {
      const { loaded } = this.#cuts;
      const result = await read();
      if (this.#cuts.begun === loaded) return result;
      await this.ready();
    }
  }

  /** Removes replaced entries up to `to`, and tombstones up to `reap`. Writes go on meanwhile. */
  async compact(to: number, reap: number): Promise<void> {
    const done = { to: this.#notes.compacted, reap: this.#notes.reaped };
    // The gaps are noted first. If the note claims too many, a replica only asks again; if it claimed too few, the
    // replica would miss entries.
    await this.#inTurn(() => {
      const notes = { ...this.#notes, compacted: Math.max(done.to, to), reaped: Math.max(done.reap, reap) };
      return this.#append(this.#epoch, [], notes);
    });
    await this.store.compact(to, reap, done);
  }

  get(key: string): Promise<Entry | undefined> {
    return this.store.get(key);
  }

  read(after: number, maxBytes: number): Promise<readonly Entry[]> {
    return this.store.read(after, maxBytes);
  }

  /** The last entry at or below `seq`. */
  at(seq: number): Promise<Entry | undefined> {
    return this.store.at(seq);
  }

  /**
   * A node may follow one primary and copy from another node at a time: the later of two conflicting decisions is void.
   */
  #expect(epoch: number, { epoch: lastEpoch, seq }: Position): void {
    if (this.#last.seq === seq && this.#last.epoch === lastEpoch) return;
    throw new StaleWriterError(epoch, seq, { epoch: this.#epoch, last: this.#last.seq });
  }

  async #append(epoch: number, entries: readonly Entry[], notes: LogNotes): Promise<void> {
    await this.#attempt(() => this.store.append(this.#headOf(epoch, notes), this.#last.seq, entries));
    this.#epoch = epoch;
    this.#notes = notes;
    this.#last = entries.at(-1) ?? this.#last;
  }

  async #attempt(write: () => Promise<void>): Promise<void> {
    this.#known = false;
    try {
      await write();
      this.#known = true;
    } catch (error) {
      // The outcome of the write is unknown. If the store cannot be read now, the next write reads it again.
      await this.#load().catch(() => undefined);
      throw error;
    }
  }

  async #load(): Promise<void> {
    const head = await this.store.load();
    this.#epoch = head.epoch;
    this.#notes = notesOf(head);
    this.#last = head.last ?? START;
    this.#cuts.loaded = this.#cuts.begun;
    this.#known = true;
  }

  /** Checks the hashes of the last entries, except those whose predecessor was compacted. */
  async #checkChain(): Promise<void> {
    let previous = START;
    for (let after = Math.max(0, this.#last.seq - CHECKED_ENTRIES); after < this.#last.seq;) {
      const page = await this.read(after, PAGE_BYTES);
      for (const entry of page) {
        if (entry.seq === previous.seq + 1 && !follows(previous, entry))
          throw corrupt(`entry ${String(entry.seq)} does not match its hash`);
        previous = entry;
      }
      after = page.at(-1)?.seq ?? this.#last.seq;
    }
  }

  #headOf(epoch: number, notes: LogNotes): StoredHead {
    return { epoch, notes: JSON.stringify({ ...notes, format: FORMAT, group: this.group }) };
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const turn = this.#lastTurn.then(async () => {
      if (!this.#known) await this.#load();
      return work();
    });
    this.#lastTurn = turn.catch(() => undefined);
    return turn;
  }
}

function corrupt(why: string): ReplicationError {
  return new ReplicationError(
    'STORE_CORRUPT',
    `the store is damaged: ${why}. Empty it and start the node again, which copies from the others, or restore a backup`,
  );
}
