import { type Runtime, systemRuntime } from '@quorate/runtime';
import { SerialQueue, yieldIfDue } from '@quorate/runtime/internal';
import { type BoundedStore, boundedStore, STORE_TIMEOUT_MS } from '../stores/bounded-store.js';
import { Condition } from '../support/condition.js';
import { KeyIndex } from './key-index.js';
import { type Lineage, mergeSweeps } from '../core/lineage.js';
import { type Attributes, chain, follows, hasAttributes, START, type Position } from '../core/position.js';
import { randomName } from '../support/random-name.js';
import { ReplicationError, StaleWriterError } from '../errors.js';
import { storeChanged, storeReplaced } from './store-errors.js';
import { compactionSteps, gapsOfBoth } from './compaction-steps.js';
import { corrupt, EXTENDED_FORMAT, FORMAT, lineageOf, type LogNotes, NEW, notesOf } from './notes.js';
import { SharedReads } from './shared-reads.js';
import { sharedCall } from '../support/shared-call.js';
import type { Entry, KeyRange, ReplicaStore, StoredHead, StoredLog } from '../store.js';

/** How many of the last entries are checked when a node starts. */
const CHECKED_ENTRIES = 10_000;
const PAGE_BYTES = 1024 * 1024;

/** The head of the store after the last write that is known to be there. */
interface Confirmed {
  readonly notes: string;
  readonly count: number;
  readonly last: Position & { readonly hash: string };
}

/**
 * The log of one node: its store, a cached copy of the store's head, and one write at a time.
 *
 * Each write puts a new stamp into the head, and expects the one before. After each read the head is loaded again. So no
 * answer comes from a store that was emptied, set back or replaced: the log fails for good instead, and `changed` aborts.
 */
export class ReplicaLog {
  #epoch = 0;
  #notes = NEW;
  #last: Position & { readonly hash: string } = START;
  /** Whether the fields above match the store. */
  #known = false;
  /** How many cuts have begun, and how many of them the fields above reflect. */
  readonly #cuts = { begun: 0, loaded: 0 };
  readonly #turns = new SerialQueue();
  readonly #compactions = new SerialQueue();
  #lineage: Lineage;
  #root: string | undefined;
  #confirmed: Confirmed;
  /** The count in the stamp of the last write, which may have failed. */
  #attempted: number;
  #lastWriteFailed = false;
  #wentBack = false;
  #ended: ReplicationError | undefined;
  readonly #changed = new AbortController();
  /** Only for a store that cannot list its keys, from the first scan on. */
  #index: KeyIndex | undefined;
  /** Notified when entries were appended. */
  readonly grown: Condition;
  /** The reads of watches. */
  readonly watched: SharedReads = new SharedReads(this);
  /** Reads that end together share one check of the head. */
  readonly #verify = sharedCall(async () => {
    const confirmed = this.#confirmed;
    const { notes, last } = await this.store.peek();
    this.#expectOwn(confirmed, notes, last === confirmed.last.seq);
  });

  private constructor(
    private readonly store: BoundedStore,
    private readonly group: string,
    /** Names the time since the store was opened. */
    readonly life: string,
    head: StoredLog,
    first: Entry | undefined,
    private readonly runtime: Runtime,
  ) {
    this.grown = new Condition(runtime);
    this.#confirmed = this.#take(head);
    this.#attempted = this.#confirmed.count;
    this.#lineage = lineageOf(head, first, () => life);
    this.#root = first?.hash;
  }

  /** Refuses a store that is half restored, of another group or version, or corrupt. Writes nothing. */
  static async open(
    unbounded: ReplicaStore,
    group: string,
    { runtime = systemRuntime, timeoutMs = STORE_TIMEOUT_MS }: { runtime?: Runtime; timeoutMs?: number } = {},
  ): Promise<ReplicaLog> {
    const store = boundedStore(unbounded, runtime, timeoutMs);
    const head = await store.load();
    const log = new ReplicaLog(
      store,
      group,
      randomName(runtime),
      head,
      head.last && (await store.at(1)),
      runtime,
    );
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

  get lineage(): Lineage {
    return this.#lineage;
  }

  /** The hash of the first entry. */
  get root(): string | undefined {
    return this.#last.seq === 0 ? undefined : this.#root;
  }

  /** How many writes the store has had. */
  get count(): number {
    return this.#confirmed.count;
  }

  /** Aborts when the store is found to differ from what this log wrote. */
  get changed(): AbortSignal {
    return this.#changed.signal;
  }

  /** Whether this process had the store open before, and it has lost writes since. */
  get wentBack(): boolean {
    return this.#wentBack;
  }

  /** Whether every entry up to the last one is here, or was replaced by a later write. */
  get isWhole(): boolean {
    return this.#last.seq > 0 && this.#last.seq >= this.#notes.completeAt;
  }

  /** Whether the log is whole, and has all that its node acknowledged. */
  get complete(): boolean {
    return this.isWhole && this.#lineage.behind !== true;
  }

  /** Whether the log is incomplete only because it fell behind compacted entries; see core/election.ts. */
  get lagging(): boolean {
    return this.#notes.lagging === true && !this.isWhole && this.#lineage.behind !== true;
  }

  /** Whether the store is no longer the one that `before` left. */
  lacksWritesOf(before: ReplicaLog): boolean {
    if (this.#lineage.disk !== before.lineage.disk || this.count < before.count) return true;
    return this.count === before.count && this.#last.hash !== before.last.hash;
  }

  /**
   * Takes over the origin and the promises of the log that had the store open when it changed. Refuses a store that is
   * neither empty nor an earlier state of the same one, and leaves it as it is.
   */
  async succeed(before: ReplicaLog): Promise<void> {
    if (!this.lacksWritesOf(before)) return;
    const { disk, origin, announced, swept, roster, promised, removed } = before.lineage;
    const isEmpty = this.#last.seq === 0 && this.#lineage.origin === undefined;
    const isSame = this.#lineage.disk === disk;
    if (!isEmpty && !isSame) throw storeReplaced();
    this.#wentBack = true;
    this.#epoch = Math.max(this.#epoch, before.epoch);
    const sweeps = isEmpty ? { announced, swept } : { swept: mergeSweeps(this.#lineage.swept, swept) };
    try {
      await this.amend({ origin, roster, promised, removed, behind: true, ...sweeps }, before.count);
    } catch (error) {
      if (this.changed.aborted || !(error instanceof StaleWriterError)) throw error;
      throw corrupt('its head counts entries that are gone');
    }
  }

  /** Changes the lineage at once, and stores it. The count of writes goes on above `count`. */
  amend(change: Partial<Lineage>, count = 0): Promise<void> {
    this.amendLater(change);
    this.#attempted = Math.max(this.#attempted, count);
    return this.#inTurn(() => this.#append(this.#epoch, [], this.#notes));
  }

  /** Changes the lineage, and leaves it to the next write to store it. */
  amendLater(change: Partial<Lineage>): void {
    this.#lineage = { ...this.#lineage, ...change };
  }

  /** Stores whether the node has only a share of the keys, if no write has done so. Backups read that from the store. */
  async storePartial(): Promise<void> {
    if (notesOf(this.#confirmed).lineage?.partial !== this.#lineage.partial) await this.amend({});
  }

  /** Notes that the store has been refilled. `isFinal` is false while a member that was away may have more. */
  async caughtUp(isFinal = true): Promise<void> {
    const { behind, provisional } = this.#lineage;
    if (behind === true || (provisional === true && isFinal))
      await this.amend({ behind: undefined, provisional: isFinal ? undefined : true });
  }

  /** Checks that the store answers and is unchanged and, if the last write failed, that it takes writes again. */
  async check(): Promise<void> {
    await this.#loadOwn();
    if (this.#lastWriteFailed) await this.amend({});
  }

  /** Resolves when the writes in flight have ended. */
  async idle(): Promise<void> {
    await this.#turns.settled();
  }

  /** Makes every later call fail. */
  close(reason: ReplicationError): void {
    this.#ended ??= reason;
    this.grown.notifyAll();
  }

  /** Resolves when earlier writes are done and their outcome is known, even if they failed. */
  ready(): Promise<void> {
    return this.#inTurn(() => Promise.resolve());
  }

  /**
   * Promises to accept nothing of an epoch below this one. Returns false if this epoch or a higher one was promised
   * before, or if it is no longer wanted when the earlier writes are done.
   */
  promise(epoch: number, isWanted = (): boolean => true): Promise<boolean> {
    return this.#inTurn(async () => {
      if (epoch <= this.#epoch || !isWanted()) return false;
      await this.#append(epoch, [], this.#notes);
      return true;
    });
  }

  /** Appends changes after the last entry. Returns the new entries. */
  extend(
    epoch: number,
    changes: readonly (Pick<Entry, 'atMs' | 'key' | 'value'> & Attributes)[],
    notes: Partial<LogNotes> = {},
  ): Promise<readonly Entry[]> {
    return this.#inTurn(async () => {
      let previous = this.#last;
      const entries = changes.map(({ atMs, key, value, expiresAtMs, continues = false }) => {
        const entry = chain(previous, { epoch, atMs, key, value, expiresAtMs, continues });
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
      // A compaction may have noted further gaps since the caller read the notes.
      return this.#append(epoch, entries, { ...notes, ...gapsOfBoth(notes, this.#notes) });
    });
  }

  /** Removes every entry above `keep`. `last` must still be the last one. */
  cut(epoch: number, last: Position, keep: number, notes: Partial<LogNotes> = {}): Promise<void> {
    return this.#inTurn(async () => {
      this.#expect(epoch, last);
      this.#cuts.begun++;
      const changed = { ...this.#notes, ...notes };
      await this.#attempt(() => this.store.truncate(this.#headOf(epoch, changed), last.seq, keep)).finally(
        () => (this.#index = undefined),
      );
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

  /** Removes replaced entries up to `to`, and tombstones up to `reap`. Writes go on meanwhile, and a cut ends it early. */
  compact(to: number, reap: number): Promise<void> {
    const { loaded } = this.#cuts;
    const isVoid = (): boolean => this.#cuts.begun !== loaded || this.#ended !== undefined;
    return this.#compactions.run(async () => {
      for (const step of compactionSteps(this.#notes, to, reap)) {
        await yieldIfDue(this.runtime);
        if (isVoid()) return;
        if ('remove' in step) await this.store.compact(...step.remove);
        else
          await this.#inTurn(async () => {
            if (isVoid()) return;
            await this.#append(this.#epoch, [], { ...this.#notes, ...gapsOfBoth(this.#notes, step.note) });
          });
      }
    });
  }

  get(key: string): Promise<Entry | undefined> {
    return this.#verified(() => this.store.get(key));
  }

  read(after: number, maxBytes: number): Promise<readonly Entry[]> {
    return this.#verified(() => this.store.read(after, maxBytes));
  }

  /** The next page for a loop over the log. If more follow, the event loop gets a turn when it is due one. */
  async pageAfter(after: number): Promise<readonly Entry[]> {
    const page = await this.read(after, PAGE_BYTES);
    if ((page.at(-1)?.seq ?? Infinity) < this.#last.seq) await yieldIfDue(this.runtime);
    return page;
  }

  /** As `ReplicaStore.keys`, for every store. */
  keys(range: KeyRange, limit: number): Promise<readonly string[]> {
    return this.#verified(() => this.store.keys?.(range, limit) ?? this.#keyIndex().keys(range, limit));
  }

  /** Prepares `keys`, which may take as long as reading the whole log. */
  async indexKeys(): Promise<void> {
    if (this.store.keys === undefined) await this.#keyIndex().catchUp();
  }

  /** Runs reads that must all see the same state. Writes wait meanwhile, so the reads are skipped if their caller has given up. */
  betweenWrites<T>(read: () => Promise<T>, signal: AbortSignal): Promise<T> {
    return this.#inTurn(() => {
      signal.throwIfAborted();
      return read();
    });
  }

  #keyIndex(): KeyIndex {
    return (this.#index ??= new KeyIndex(
      (after) => this.pageAfter(after),
      () => this.#last.seq,
    ));
  }

  /** The last entry at or below `seq`. */
  at(seq: number): Promise<Entry | undefined> {
    return this.#verified(() => this.store.at(seq));
  }

  async #verified<T>(read: () => Promise<T>): Promise<T> {
    if (this.#ended !== undefined) throw this.#ended;
    const result = await read();
    await this.#verify();
    return result;
  }

  /**
   * A node may follow one primary and copy from another node at a time: the later of two conflicting decisions is void.
   */
  #expect(epoch: number, { epoch: lastEpoch, seq }: Position): void {
    if (this.#last.seq === seq && this.#last.epoch === lastEpoch) return;
    throw new StaleWriterError(epoch, seq, { epoch: this.#epoch, last: this.#last.seq });
  }

  async #append(epoch: number, entries: readonly Entry[], given: LogNotes): Promise<void> {
    const isExtended = this.#notes.extended === true || entries.some(hasAttributes);
    const notes = isExtended ? { ...given, extended: true } : given;
    const head = this.#headOf(epoch, notes);
    const count = this.#attempted;
    if (entries[0]?.seq === 1) this.#root = entries[0].hash;
    await this.#attempt(() => this.store.append(head, this.#last.seq, entries));
    this.#epoch = epoch;
    this.#notes = notes;
    this.#index?.appended(this.#last.seq, entries);
    this.#last = entries.at(-1) ?? this.#last;
    this.#confirmed = { notes: head.notes, count, last: this.#last };
    if (entries.length > 0) this.grown.notifyAll();
  }

  async #attempt(write: () => Promise<void>): Promise<void> {
    this.#known = false;
    try {
      await write();
      this.#known = true;
      this.#lastWriteFailed = false;
    } catch (error) {
      this.#lastWriteFailed = true;
      // The outcome of the write is unknown. If the store cannot be read now, the next write reads it again.
      await this.#load().catch(() => undefined);
      throw error;
    }
  }

  async #load(): Promise<void> {
    this.#confirmed = this.#take(await this.#loadOwn());
  }

  async #loadOwn(): Promise<StoredLog> {
    if (this.#ended !== undefined) throw this.#ended;
    const confirmed = this.#confirmed;
    const head = await this.store.load();
    this.#expectOwn(confirmed, head.notes, (head.last ?? START).hash === confirmed.last.hash);
    return head;
  }

  /** The head must be the one that was confirmed before it was read, or that of a write since. */
  #expectOwn(confirmed: Confirmed, notes: string, endsAlike: boolean): void {
    if (notes === confirmed.notes ? endsAlike : this.#isLater(notes, confirmed.count)) return;
    const error = storeChanged();
    this.close(error);
    this.#changed.abort(error);
    throw error;
  }

  #isLater(notes: string, count: number): boolean {
    try {
      const { stamp } = notesOf({ notes });
      return stamp?.life === this.life && stamp.count > count;
    } catch {
      return false;
    }
  }

  #take(head: StoredLog): Confirmed {
    this.#epoch = Math.max(this.#epoch, head.epoch);
    this.#notes = notesOf(head);
    this.#last = head.last ?? START;
    this.#cuts.loaded = this.#cuts.begun;
    this.#known = true;
    return { notes: head.notes, count: this.#notes.stamp?.count ?? 0, last: this.#last };
  }

  /** Checks the last entries: each follows the one before it, unless that may have been compacted. */
  async #checkChain(): Promise<void> {
    const start = Math.max(0, this.#last.seq - CHECKED_ENTRIES);
    let previous = START;
    for (let after = start; after < this.#last.seq;) {
      const page = await this.pageAfter(after);
      for (const entry of page) {
        if (entry.seq - 1 > Math.max(previous.seq, start, this.#notes.compacted))
          throw corrupt(`entry ${String(entry.seq - 1)} is missing`);
        if (entry.seq === previous.seq + 1 && !follows(previous, entry))
          throw corrupt(`entry ${String(entry.seq)} does not match its hash`);
        previous = entry;
      }
      after = page.at(-1)?.seq ?? this.#last.seq;
    }
  }

  #headOf(epoch: number, notes: LogNotes): StoredHead {
    const stamp = { life: this.life, count: ++this.#attempted };
    const format = notes.extended === true ? EXTENDED_FORMAT : FORMAT;
    const all: LogNotes = { ...notes, format, group: this.group, lineage: this.#lineage, stamp };
    return { epoch, notes: JSON.stringify(all), replaces: this.#confirmed.notes };
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#turns.run(async () => {
      if (this.#ended !== undefined) throw this.#ended;
      if (!this.#known) await this.#load();
      return work();
    });
  }
}
