import { DeadlineEntry, Deadlines, settleWithin } from '@quorate/runtime/internal';
import { Condition } from '../support/condition.js';
import {
  type Ack,
  announcement,
  type Change,
  type ChangeResult,
  type Found,
  type PullAnswer,
  type PullRequest,
} from '../core/messages.js';
import { type Lag, ReplicaProgress } from '../core/replica-progress.js';
import { sizeOf, type Step, type Transaction } from '../core/transactions.js';
import { versionConflict } from '../data/source.js';
import { ReplicationError, StaleWriterError } from '../errors.js';
import { replicationEvents } from '../events.js';
import type { Entry } from '../store.js';
import { changesOf, checkConditions, type Conflict, stepsOf } from './batch.js';
import { confirmPrimary } from './confirmation.js';
import { PrimaryExpiry } from './expiry.js';
import type { Group } from './group.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { sharedCall } from '../support/shared-call.js';
import type { PageSender } from '../log/page-sender.js';

/** The most bytes that are stored in one step. */
const BATCH_BYTES = 1024 * 1024;
const RECENT_BATCHES = 4;
/** How soon a replica learns of a commit if no write follows, in milliseconds. Its watches and scans wait for that. */
const COMMIT_NEWS_MS = 5;

interface QueuedWrite {
  readonly steps: readonly Step[];
  readonly ack: Ack;
  readonly bytes: number;
  readonly resolve: (result: ChangeResult) => void;
  readonly reject: (error: unknown) => void;
}

/** A write of the primary itself, for which nobody waits. */
function unawaited(step: Step): QueuedWrite {
  const ignore = (): void => undefined;
  return { steps: [step], ack: 'async', bytes: 0, resolve: ignore, reject: ignore };
}

/** A write that is stored here and waits for its copies. */
class UncopiedWrite extends DeadlineEntry {
  constructor(
    readonly entry: Entry,
    readonly write: QueuedWrite,
    readonly expired: () => void,
  ) {
    super();
  }

  acknowledge(degraded: boolean): void {
    this.write.resolve({ position: this.entry, degraded });
  }
}

/**
 * The work of the primary in one epoch: stores writes in order, lets replicas pull them, and acknowledges each write
 * once as many replicas have it as its caller asked for.
 */
export class Leadership {
  readonly #queue: QueuedWrite[] = [];
  /** Bytes of the writes that are not settled yet. */
  #waitingBytes = 0;
  #storing = false;
  /** How many transfers of the leadership are in progress. No write is taken meanwhile. */
  #transfers = 0;
  /** The batches that were stored last, which replicas ask for next. */
  readonly #recent: (readonly Entry[])[] = [];
  /** Writes that are stored but not yet on enough replicas, in the order of the log. */
  #uncopied: UncopiedWrite[] = [];
  readonly #deadlines: Deadlines;
  readonly #moved: Condition;
  readonly #progress: ReplicaProgress;
  readonly #pause: Condition;
  readonly #expiry: PrimaryExpiry;
  /** The commit in the last answer to each replica. */
  readonly #told = new Map<string, number>();
  readonly #stopped = new AbortController();
  /**
   * Set while semi-synchronous writes do not wait for replicas: one of these writes. If it is copied in time, the
   * others wait again.
   */
  #probe: { readonly seq: number; readonly atMs: number } | undefined;
  /** A round of questions that began before a read proves nothing for it. */
  readonly #confirm = sharedCall(() => confirmPrimary(this.group, this.epoch));

  private constructor(
    private readonly group: Group,
    private readonly log: ReplicaLog,
    readonly epoch: number,
    begin: number,
  ) {
    const nowMs = group.runtime.monotonic();
    this.#deadlines = new Deadlines(group.runtime);
    this.#moved = new Condition(group.runtime);
    this.#pause = new Condition(group.runtime);
    this.#progress = new ReplicaProgress(group, begin, log.notes.commit, nowMs);
    this.#progress.advance(log.last.seq);
    this.#expiry = new PrimaryExpiry(group, log, (transaction) => this.write(transaction));
  }

  /** Marks the epoch in the log: from then on this node leads, unless the store has promised a later epoch. */
  static async begin(group: Group, log: ReplicaLog, epoch: number): Promise<Leadership> {
    const mark = { atMs: group.runtime.now(), key: '', value: undefined };
    const [begin] = await log.extend(epoch, [mark]);
    return new Leadership(group, log, epoch, begin?.seq ?? 0);
  }

  get stopped(): AbortSignal {
    return this.#stopped.signal;
  }

  /** No fail-over takes back entries up to here. */
  get commit(): number {
    return this.#progress.commit;
  }

  /** Resolves when the log or its commit has moved, or after `timeoutMs`. */
  moved(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return this.#moved.wait(timeoutMs, signal);
  }

  get degraded(): boolean {
    return this.#probe !== undefined;
  }

  /**
   * Sends heartbeats to the members until it has to stop, and calls `maintain` to look after the log. Without a lease
   * it stops when it hears from too few members.
   */
  async lead(leased: boolean, maintain: () => Promise<void>): Promise<void> {
    const { self, runtime, transport, heartbeatMs, suspectMs } = this.group;
    let watchingMs = runtime.monotonic();
    let awakeMs = watchingMs;
    let upkeep: Promise<void> | undefined;
    while (!this.stopped.aborted) {
      transport.broadcast('primary', announcement.encode(this.epoch), this.group.others);
      const nowMs = runtime.monotonic();
      // While this process was suspended, it could not hear the others. That does not mean that they are gone.
      if (nowMs - awakeMs > suspectMs / 2) watchingMs = nowMs;
      awakeMs = nowMs;
      const sinceMs = nowMs - suspectMs;
      if (!leased && sinceMs > watchingMs && !this.#progress.hearsMajority(sinceMs)) {
        this.stop('it hears no majority of the members');
      }
      // A member that was out of reach at the election may say so only now.
      if (this.log.lineage.behind === true) this.stop('its store is an earlier copy');
      if (!this.group.members.includes(self)) this.stop('it was removed from the group');
      // Fewer members may need fewer copies.
      if (this.#progress.advance(this.log.last.seq)) this.#copied();
      // Heartbeats do not wait for a slow compaction.
      if (upkeep === undefined) {
        upkeep = maintain();
        upkeep.then(
          () => (upkeep = undefined),
          () => {
            this.stop('its store failed');
          },
        );
      }
      await this.#pause.wait(heartbeatMs, this.stopped);
    }
    await upkeep;
  }

  /** Notes that a replica is there, although its store keeps it from pulling. */
  hear(member: string): void {
    this.#progress.hear(member, this.group.runtime.monotonic());
  }

  /** Ends the leadership. Writes that are stored but not acknowledged may or may not survive. */
  stop(reason: string): void {
    if (this.stopped.aborted) return;
    const unknown = new ReplicationError(
      'UNKNOWN_OUTCOME',
      `${this.group.self} stopped being the primary (${reason}) before the write was acknowledged`,
    );
    const gone = new ReplicationError('NO_PRIMARY', `${this.group.self} is no longer the primary: ${reason}`);
    this.#stopped.abort(gone);
    this.#deadlines.clear();
    this.#expiry.stop();
    for (const { write } of this.#uncopied.splice(0)) write.reject(unknown);
    for (const { reject } of this.#queue.splice(0)) reject(gone);
    this.#moved.notifyAll();
  }

  /** Stores a change, and settles with the acknowledgement that it asked for. */
  write(change: Change | Transaction): Promise<ChangeResult> {
    const steps = stepsOf(change);
    const bytes = sizeOf(steps);
    return new Promise((resolve, reject) => {
      this.stopped.throwIfAborted();
      const { maxQueueBytes, self } = this.group;
      if (this.#transfers > 0) throw new ReplicationError('NO_PRIMARY', `${self} is handing over its role`);
      if (this.#waitingBytes > 0 && this.#waitingBytes + bytes > maxQueueBytes) {
        throw new ReplicationError(
          'OVERLOADED',
          `${String(this.#waitingBytes)} bytes wait to be acknowledged, and maxQueueBytes is ${String(maxQueueBytes)}`,
        );
      }
      this.#waitingBytes += bytes;
      const settled =
        <T>(settle: (value: T) => void) =>
        (value: T): void => {
          this.#waitingBytes -= bytes;
          settle(value);
        };
      this.#queue.push({ steps, ack: change.ack, bytes, resolve: settled(resolve), reject: settled(reject) });
      if (!this.#storing) void this.#storeAll();
    });
  }

  /** Stores queued writes in batches as large as possible: while one is being stored, the next one gathers. */
  async #storeAll(): Promise<void> {
    this.#storing = true;
    // Writers that were answered together come back together. Without this wait, the first gets a batch of its own.
    await Promise.resolve();
    while (this.#queue.length > 0 && !this.stopped.aborted) {
      const batch = this.#nextBatch();
      try {
        await this.#store(batch);
      } catch (error) {
        const stale = error instanceof StaleWriterError;
        const failure = stale
          ? new ReplicationError('NO_PRIMARY', 'another node became the primary', { cause: error })
          : new ReplicationError('UNKNOWN_OUTCOME', 'the store of the primary failed', { cause: error });
        for (const { reject } of batch) reject(failure);
        this.stop(stale ? 'its store has promised a later epoch' : 'its store failed');
      }
    }
    this.#storing = false;
    this.#moved.notifyAll();
  }

  #nextBatch(): QueuedWrite[] {
    let [count, bytes] = [0, 0];
    for (const write of this.#queue) {
      if (count > 0 && bytes + write.bytes > BATCH_BYTES) break;
      count++;
      bytes += write.bytes;
    }
    return this.#queue.splice(0, count);
  }

  async #store(batch: readonly QueuedWrite[]): Promise<void> {
    const { writes, conflicts } = await checkConditions(this.log, batch, this.group.runtime, unawaited);
    if (writes.length > 0) await this.#append(writes);
    if (conflicts.length > 0) this.#refuse(conflicts, { isAppended: writes.length > 0 });
  }

  /**
   * Answers writes whose conditions failed. A failed condition is a read, so its caller is told only once the state that it
   * saw is as safe as the write would have been. Entries that were appended since prove by their commit that this node leads.
   */
  #refuse(
    conflicts: readonly Conflict<QueuedWrite>[],
    { isAppended }: { readonly isAppended: boolean },
  ): void {
    const { runtime, degradeAfterMs } = this.group;
    const { seq } = this.log.last;
    const confirm = async (): Promise<void> => {
      if (!isAppended) await this.#confirm();
      await this.#committed(seq);
    };
    let confirmed: Promise<void> | undefined;
    for (const { write, key } of conflicts) {
      const refuse = (): void => {
        write.reject(this.stopped.aborted ? this.stopped.reason : versionConflict(key));
      };
      if (write.ack === 'sync') (confirmed ??= confirm()).then(refuse, write.reject);
      else if (write.ack === 'async' || this.degraded) refuse();
      else void settleWithin(runtime, degradeAfterMs, (confirmed ??= confirm())).then(refuse);
    }
  }

  /** Resolves when no fail-over can take back the entries up to `seq`. Rejects if this leadership ends first. */
  async #committed(seq: number, signal?: AbortSignal): Promise<void> {
    while (seq > this.#progress.commit) {
      signal?.throwIfAborted();
      this.stopped.throwIfAborted();
      await this.#moved.wait(this.group.heartbeatMs, signal);
    }
    this.stopped.throwIfAborted();
  }

  async #append(writes: readonly QueuedWrite[]): Promise<void> {
    const { changes, ends } = changesOf(writes, this.group.runtime.now());
    const entries = await this.log.extend(this.epoch, changes, { commit: this.#progress.commit });
    this.#expiry.stored(entries);
    if (this.#recent.push(entries) > RECENT_BATCHES) this.#recent.shift();
    if (this.#progress.advance(this.log.last.seq)) this.#copied();
    writes.forEach((write, at) => {
      const entry = entries[ends[at] ?? -1];
      if (entry !== undefined) this.#stored(entry, write);
    });
    this.#moved.notifyAll();
  }

  #stored(entry: Entry, write: QueuedWrite): void {
    const { ack } = write;
    const nowMs = this.group.runtime.monotonic();
    if (this.stopped.aborted) {
      write.reject(new ReplicationError('UNKNOWN_OUTCOME', 'another node became the primary meanwhile'));
    } else if (ack === 'async' || entry.seq <= this.#progress.commit) {
      write.resolve({ position: entry, degraded: false });
    } else if (ack === 'semi-sync' && this.#probe !== undefined) {
      write.resolve({ position: entry, degraded: true });
    } else {
      const waiting = new UncopiedWrite(entry, write, () => {
        this.#degrade(entry.seq);
      });
      this.#uncopied.push(waiting);
      if (ack === 'semi-sync') this.#deadlines.addAfter(waiting, this.group.degradeAfterMs, nowMs);
    }
  }

  /** Lets semi-synchronous writes go on without replicas, until those copy them in time again. */
  #degrade(seq: number): void {
    this.#probe = { seq, atMs: this.group.runtime.monotonic() };
    this.#publishDegraded(true);
    this.#uncopied = this.#uncopied.filter((waiting) => {
      if (waiting.write.ack === 'sync') return true;
      this.#deadlines.remove(waiting);
      waiting.acknowledge(true);
      return false;
    });
  }

  /** Acknowledges the writes that are now on enough replicas. */
  #copied(): void {
    const { commit } = this.#progress;
    const missing = this.#uncopied.findIndex(({ entry }) => entry.seq > commit);
    for (const waiting of this.#uncopied.splice(0, missing === -1 ? this.#uncopied.length : missing)) {
      this.#deadlines.remove(waiting);
      waiting.acknowledge(false);
    }
    if (this.#probe === undefined || commit < this.#probe.seq) return;
    const atMs = this.group.runtime.monotonic();
    if (atMs - this.#probe.atMs > this.group.degradeAfterMs) {
      this.#probe = { seq: this.log.last.seq, atMs };
      if (commit < this.#probe.seq) return;
    }
    this.#probe = undefined;
    this.#publishDegraded(false);
  }

  #publishDegraded(degraded: boolean): void {
    const { name: group, self: node } = this.group;
    replicationEvents.degraded.publish({ group, node, degraded });
  }

  /**
   * Answers a replica: at once if there are entries after `after`, otherwise when there are, or after a heartbeat
   * interval.
   */
  async pull(
    from: string,
    { epoch, after, complete }: PullRequest,
    pages: PageSender,
    signal: AbortSignal,
  ): Promise<PullAnswer | undefined> {
    if (epoch !== this.epoch) return undefined;
    const { runtime, heartbeatMs } = this.group;
    const { log } = this;
    if (this.#progress.acknowledge(from, after, complete, log.last.seq, runtime.monotonic())) {
      this.#copied();
      this.#moved.notifyAll();
    }
    const hasNews = this.#progress.commit > (this.#told.get(from) ?? 0);
    if (after >= log.last.seq)
      await this.#moved.wait(Math.min(heartbeatMs, hasNews ? COMMIT_NEWS_MS : Infinity), signal);
    if (this.stopped.aborted) return undefined;
    const { maxPayload } = this.group.transport.capabilities;
    const range = await pages.read(from, after, maxPayload, this.#recent);
    this.#told.set(from, this.#progress.commit);
    return { ...range, commit: this.#progress.commit };
  }

  /**
   * The newest value of a key. Before it answers, enough nodes confirm that no other node has taken over since the
   * call, and the value is on as many replicas as a synchronous write, so no fail-over takes it back.
   */
  async readNewest(key: string, signal: AbortSignal): Promise<Found> {
    await this.#confirm();
    let entry = await this.log.get(key);
    while (this.#expiry.isDue(entry) && (await this.#expiry.expire(entry))) entry = await this.log.get(key);
    await this.#committed(entry?.seq ?? 0, signal);
    return { entry, position: this.log.last };
  }

  /**
   * Takes no more writes, and stops once no fail-over can take back any earlier one. Returns false, and takes writes
   * again, if the signal aborts first or the replicas make no progress for `suspectMs` while this node is `leaving`.
   * A node that leaves also waits until enough replicas are complete to choose its successor.
   */
  async transfer(signal: AbortSignal, { leaving = false } = {}): Promise<boolean> {
    const { runtime, heartbeatMs, suspectMs } = this.group;
    const patienceMs = leaving ? suspectMs : Infinity;
    const isNeeded = (): boolean => leaving && this.#progress.needsFilling(runtime.monotonic() - suspectMs);
    let [copied, movedMs] = [this.#progress.copied, runtime.monotonic()];
    this.#transfers++;
    try {
      while (this.#storing || this.commit < this.log.last.seq || isNeeded()) {
        if (this.#progress.copied !== copied)
          [copied, movedMs] = [this.#progress.copied, runtime.monotonic()];
        if (signal.aborted || this.stopped.aborted || runtime.monotonic() - movedMs >= patienceMs)
          return false;
        await this.#moved.wait(heartbeatMs, signal);
      }
      this.stop('it stepped down');
      return true;
    } finally {
      this.#transfers--;
    }
  }

  /** Whether it has stored writes that too few replicas have. */
  get hasUncopiedWrites(): boolean {
    return this.#recent.length > 0 && this.commit < this.log.last.seq;
  }

  /** Every member has everything up to here. */
  get everywhere(): number {
    return this.#progress.everywhere;
  }

  lag(): Record<string, Lag> {
    return this.#progress.lag(this.log.last.seq, this.group.runtime.monotonic());
  }
}
