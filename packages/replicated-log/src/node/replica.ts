import type { Entry, Index, LogStorage, SnapshotMeta, StagedSnapshot } from '@quorate/durable-log';
import { backoff, errorCode } from '@quorate/runtime';
import { detached, paced } from '@quorate/runtime/internal';
import type { ConsensusCore } from '../contract.js';
import { refusal } from '../errors.js';
import type { CheckedNodeOptions } from './options.js';
import { ENTRY_OVERHEAD_BYTES, type Retention } from './retention.js';
import type { Outcome, SessionMachine } from '../session-machine.js';
import type { Troubles } from './troubles.js';

/** The node as a {@link Replica} sees it. */
export interface ReplicaHost<M, R, Q, A> {
  readonly core: ConsensusCore<M>;
  readonly machine: SessionMachine<R, Q, A>;
  readonly storage: LogStorage;
  readonly options: CheckedNodeOptions;
  readonly retention: Retention;
  readonly troubles: Troubles;
  /** Once it aborts, nothing more is applied. */
  readonly stopped: AbortSignal;
  /** Whether a snapshot of a peer is being installed. */
  installing(): boolean;
  /** The proposal `id` was applied. */
  outcome(id: string, outcome: Outcome<R>): void;
  /** A change of membership was applied, under this id if it had one. */
  configured(id: string | undefined): void;
  /** The state machine has applied everything up to `index`. */
  reached(index: Index): void;
  failed(code: 'STATE_MACHINE_FAILED' | 'STORAGE_FAILED', message: string, cause: unknown): void;
}

/** Runs the state machine of a node: applies entries, takes snapshots, and installs those of peers. */
export class Replica<M, R, Q, A> {
  readonly #host: ReplicaHost<M, R, Q, A>;
  #applied: Index;
  #lastSnapshot: Index;
  #bytesSinceSnapshot = 0;
  /** The size of the last snapshot of this run. */
  #snapshotBytes = 0;
  #snapshotting: Promise<Index> | undefined;
  /** The earliest time to retry a failed snapshot, by the monotonic clock. */
  #retryAtMs = 0;
  readonly #retries;
  /** Committed entries that wait until a snapshot is in force. */
  #waiting: Entry[] = [];

  constructor(host: ReplicaHost<M, R, Q, A>, applied: Index) {
    this.#host = host;
    this.#applied = applied;
    this.#lastSnapshot = applied;
    this.#retries = backoff(host.options.runtime, { minMs: 1_000, maxMs: 60_000 });
  }

  get applied(): Index {
    return this.#applied;
  }

  /** Applies committed entries, or keeps them for later while a snapshot is being installed. */
  apply(entries: readonly Entry[]): void {
    const { core, machine, stopped } = this.#host;
    if (stopped.aborted) return;
    if (entries[0]?.index !== this.#applied + 1) {
      // Not spread into one `push`: there may be more entries than a call accepts arguments.
      for (const entry of entries) this.#waiting.push(entry);
      return;
    }
    let outcomes: Outcome<R>[];
    try {
      outcomes = detached(() => machine.apply(entries.filter(({ kind }) => kind === 'command')));
    } catch (error) {
      const message = `applying entries ${String(entries[0].index)} to ${String(entries.at(-1)?.index)} failed, and with it this node`;
      this.#host.failed('STATE_MACHINE_FAILED', message, error);
      return;
    }
    this.#host.retention.grow(entries);
    const last = this.#applied + entries.length;
    this.#applied = last;
    core.applied(last);
    let at = 0;
    for (const { kind, id, data } of entries) {
      this.#bytesSinceSnapshot += data.length;
      if (kind === 'config') this.#host.configured(id);
      if (kind !== 'command') continue;
      const outcome = outcomes[at++];
      if (id !== undefined && outcome !== undefined) this.#host.outcome(id, outcome);
    }
    this.#host.reached(last);
    this.#snapshotIfDue();
  }

  /** The storage has installed a peer's snapshot: the state machine takes it over. */
  async installed(meta: SnapshotMeta): Promise<void> {
    const { core, machine, storage, options } = this.#host;
    const snapshot = await storage.openSnapshot();
    if (snapshot?.meta.index !== meta.index) {
      throw new Error('the storage does not have the snapshot that it installed');
    }
    await machine.restore(paced(options.runtime, snapshot.chunks()));
    this.#applied = meta.index;
    this.#lastSnapshot = Math.max(this.#lastSnapshot, meta.index);
    this.#bytesSinceSnapshot = 0;
    this.#snapshotBytes = snapshot.sizeBytes;
    core.applied(meta.index);
    this.#host.reached(meta.index);
    const waiting = this.#waiting.filter(({ index }) => index > meta.index);
    this.#waiting = [];
    if (waiting.length > 0) this.apply(waiting);
  }

  /**
   * Takes a snapshot and compacts the entries that it covers. One at a time: a second call joins the snapshot under
   * way.
   */
  snapshot(): Promise<Index> {
    this.#snapshotting ??= this.#take().finally(() => {
      this.#snapshotting = undefined;
    });
    return this.#snapshotting;
  }

  /** Resolves when no snapshot is being taken. */
  async idle(): Promise<void> {
    await this.#snapshotting?.catch(() => undefined);
  }

  #snapshotIfDue(): void {
    const { runtime, snapshotEntries, snapshotBytes, scalesSnapshots } = this.#host.options;
    const entries = this.#applied - this.#lastSnapshot;
    // Writing the state then costs no more than writing the log did (dissertation of D. Ongaro, section 5.1.2).
    const isWorthIt =
      !scalesSnapshots || this.#bytesSinceSnapshot + entries * ENTRY_OVERHEAD_BYTES >= this.#snapshotBytes;
    const due = (entries >= snapshotEntries && isWorthIt) || this.#bytesSinceSnapshot >= snapshotBytes;
    if (!due || this.#snapshotting !== undefined || this.#host.stopped.aborted) return;
    if (runtime.monotonic() < this.#retryAtMs) return;
    this.snapshot().catch(() => {
      // The failure is listed among the troubles, or has stopped the node.
    });
  }

  async #take(): Promise<Index> {
    const { core, machine, storage, options, stopped, retention, troubles } = this.#host;
    const meta = core.snapshotMeta();
    if (meta === undefined || meta.index <= this.#lastSnapshot || this.#host.installing()) {
      return this.#lastSnapshot;
    }
    const bytes = this.#bytesSinceSnapshot;
    let staged: StagedSnapshot;
    try {
      // The state is frozen in this turn, so it matches `meta`.
      const chunks = paced(options.runtime, machine.snapshot());
      staged = await storage.stageSnapshot(meta, chunks, { signal: stopped });
    } catch (error) {
      if (stopped.aborted) throw refusal('closed');
      // The storage still works: there may be room for the log even if there is none for the whole state.
      this.#retryAtMs = options.runtime.monotonic() + this.#retries.nextMs();
      troubles.report('take-snapshot', error);
      if (isDiskFull(error)) await this.#changeStorage(async () => this.#freeLog());
      throw error;
    }
    await this.#changeStorage(async () => {
      stopped.throwIfAborted();
      await staged.install();
      this.#lastSnapshot = Math.max(this.#lastSnapshot, meta.index);
      const to = retention.limit(Math.max(0, meta.index - options.keepEntries));
      core.compact(meta, to);
      if (to > 0) await storage.compact(to);
    });
    this.#bytesSinceSnapshot = Math.max(0, this.#bytesSinceSnapshot - bytes);
    this.#snapshotBytes = staged.sizeBytes;
    this.#retries.reset();
    troubles.over('take-snapshot');
    return this.#lastSnapshot;
  }

  /** Removes the entries that the current snapshot covers and that were kept for peers. */
  async #freeLog(): Promise<void> {
    const { core, storage } = this.#host;
    const meta = (await storage.openSnapshot())?.meta;
    if (meta === undefined) return;
    core.compact(meta, meta.index);
    await storage.compact(meta.index);
  }

  /** Changes the storage. An error here means that the storage has stopped, and with it this node. */
  async #changeStorage(change: () => Promise<void>): Promise<void> {
    const { stopped } = this.#host;
    try {
      await change();
    } catch (error) {
      // A peer's snapshot that covers more came in between.
      if (errorCode(error) === 'SNAPSHOT_OUTDATED') return;
      if (!stopped.aborted) {
        this.#host.failed(
          'STORAGE_FAILED',
          'the storage failed with a snapshot, and with it this node',
          error,
        );
      }
      throw refusal('closed');
    }
  }
}

function isDiskFull(error: unknown): boolean {
  return ['ENOSPC', 'EDQUOT', 'DISK_FULL'].includes(errorCode(error) ?? '');
}
