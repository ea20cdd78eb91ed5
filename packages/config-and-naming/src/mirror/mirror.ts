import {
  DeadlineError,
  describeError,
  type ErrorReporter,
  type Health,
  type Runtime,
} from '@quorate/runtime';
import {
  drainOption,
  type Loop,
  SerialQueue,
  settleWithin,
  startLoop,
  type Turn,
  unstoppableDeadline,
} from '@quorate/runtime/internal';
import { silenceMs, timeoutOption } from './bounded-backend.js';
import type { Backend, Entry, WatchEvent } from '../contract.js';
import { parseDiscreetly } from '../core/json-values.js';
import { ConfigError } from '../errors.js';
import { Bell, type Position } from '../backends/watch-changes.js';

/** Keeps the last copy of a service, so that it can start while the backend is unavailable. */
export interface CopyStore {
  /** The text that was saved last; undefined at the first start. */
  load(): Promise<string | undefined>;
  /** Replaces it. One call runs at a time. */
  save(copy: string): Promise<void>;
}

/** Options of everything that keeps a local copy. */
export interface MirrorOptions {
  readonly backend: Backend;
  /**
   * Where the last copy is kept between two starts: `fileCopy(path)`.
   * @defaultValue none: a start needs the backend
   */
  readonly copy?: CopyStore | undefined;
  /**
   * How long a start waits for the backend before it takes the last copy, or fails, in milliseconds.
   * @defaultValue 5_000
   */
  readonly startTimeoutMs?: number | undefined;
  /**
   * The deadline of each call of the backend, in milliseconds. A watch whose next message is this late is reported and restarted.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number | undefined;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime | undefined;
}

/** How well a local copy follows the backend. */
export interface MirrorStatus {
  /**
   * `live`: the backend was heard since the start. `copy`: the values are those of an earlier run, or the service keeps them
   * because the store was emptied or replaced.
   */
  readonly source: 'live' | 'copy';
  /** The time since the backend last confirmed that nothing newer was published, in milliseconds. */
  readonly staleMs: number;
}

/** The part of a saved copy that its follower decides. */
export interface CopyContent {
  readonly entries: readonly Entry[];
  /** The identity of the namespace that the entries are from. */
  readonly identity?: readonly string[] | undefined;
  /** The last good published values of keys whose newest ones do not fit; `null` for a default. */
  readonly lastGood?: Readonly<Record<string, unknown>> | undefined;
}

/** The saved copy, as JSON. It keeps no revision: a start always reads the whole state. */
interface SavedCopy extends CopyContent {
  readonly version: 1;
  readonly prefix: string;
  /** By the wall clock. */
  readonly confirmedAt: number;
}

/** The owner of a mirror, which keeps the state. */
export interface Follower {
  /** Takes the copy of an earlier run, before any event. */
  load(copy: CopyContent): void | Promise<void>;
  /**
   * Takes an event; the next one waits. Returns false while it refuses what the store has, and keeps its own state. Once
   * `signal` has aborted it must change nothing.
   */
  take(event: WatchEvent, context: EventContext): boolean | Promise<boolean>;
  /** The state to save. */
  copy(): CopyContent;
}

/** The circumstances of an event. */
export interface EventContext {
  readonly signal: AbortSignal;
  /** Whether it is the first one after a failure. */
  readonly isReconnection: boolean;
}

type Options = MirrorOptions & { readonly runtime: Runtime; readonly report: ErrorReporter };

/** While nothing changes, the copy's time is written anew this often. */
const SAVE_TIME_EVERY_MS = 60_000;
/** The longest that a writer waits for the watch to bring its write. */
const CATCH_UP_MS = 1_000;
const RETRY = { minMs: 100, maxMs: 5_000 };
/** A position that no store has, so that a watch begins with the whole state. */
const NOWHERE: Position = { revision: -1 };

/**
 * Follows the entries below a prefix and hands on each event.
 *
 * ```
 *   start ──▶ backend answers ─────────────────────▶ live ◀──▶ backend away or silent: retries, staleMs rises
 *         └─▶ no answer in time ──▶ last copy ──────▶ copy ──▶ live as soon as the backend answers
 *                               └─▶ none: CONFIG_UNREACHABLE
 * ```
 */
export class Mirror {
  readonly #options: Options;
  readonly #prefix: string;
  readonly #follower: Follower;
  readonly #answered: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #closed = new AbortController();
  /** Rings after each event, and after each failure of the watch. */
  readonly #bell = new Bell();
  #failures = 0;
  #position = NOWHERE;
  #source: 'live' | 'copy' = 'copy';
  /** By the wall clock, because it may be that of an earlier run. */
  #confirmedAt = 0;
  #savedAt = 0;
  readonly #saves = new SerialQueue();
  #loop: Loop | undefined;

  constructor(options: Options, prefix: string, follower: Follower) {
    this.#options = options;
    this.#prefix = prefix;
    this.#follower = follower;
  }

  get status(): MirrorStatus {
    return {
      source: this.#source,
      staleMs: Math.max(0, this.#options.runtime.now() - this.#confirmedAt),
    };
  }

  health(): Health {
    return this.#loop?.health() ?? { status: 'stalled', sinceMs: this.#options.runtime.now() };
  }

  /** Resolves when there is something to answer from. */
  async start(): Promise<void> {
    const { runtime, backend, report, timeoutMs, startTimeoutMs = 5_000 } = this.#options;
    const turnTimeoutMs = silenceMs(backend, timeoutOption(timeoutMs));
    const hasCopy = await this.#loadCopy();
    this.#loop = startLoop({
      runtime,
      what: `following ${backend.name}`,
      report: (error, what) => {
        report(error, what);
        this.#failures++;
        this.#bell.ring();
      },
      backoff: RETRY,
      keepAlive: false,
      turnTimeoutMs,
      turn: (turn) => this.#follow(turn),
    });
    if ((await settleWithin(runtime, startTimeoutMs, this.#answered.promise)) || hasCopy) return;
    await this.close();
    const cause = this.health().lastError;
    const what =
      cause === undefined || cause instanceof DeadlineError
        ? `${backend.name} did not answer within ${String(startTimeoutMs)} ms`
        : `${backend.name} could not be read (${describeError(cause)})`;
    throw new ConfigError('CONFIG_UNREACHABLE', `${what}, and there is no earlier copy`, { cause });
  }

  /** Waits after a write until `isDone`, but at most a second, and only until the watch fails or is closed. Never rejects. */
  async catchUp(isDone: () => boolean): Promise<void> {
    const { runtime } = this.#options;
    const failures = this.#failures;
    using limit = unstoppableDeadline(runtime, CATCH_UP_MS, this.#closed.signal);
    this.#loop?.retryNow();
    while (!isDone() && failures === this.#failures && !limit.signal.aborted)
      await this.#bell.next(limit.signal);
  }

  /** Gives the last save of the copy `drainMs`. */
  async close(drainMs?: number): Promise<void> {
    const waitMs = drainOption(drainMs);
    this.#closed.abort();
    await this.#loop?.stop(0);
    await settleWithin(this.#options.runtime, waitMs, this.#saves.settled());
  }

  async #follow({ signal, progress }: Turn): Promise<number> {
    // A revision without its history means nothing after a reconnection.
    const { revision, history } = this.#position.history === undefined ? NOWHERE : this.#position;
    for await (const event of this.#options.backend.watch(this.#prefix, revision, { signal, history })) {
      signal.throwIfAborted();
      const isReconnection = this.health().status !== 'working';
      // If the follower fails, the next watch begins with the whole state.
      this.#position = NOWHERE;
      const isTaken = await this.#follower.take(event, { signal, isReconnection });
      signal.throwIfAborted();
      this.#position = { revision: event.revision, history: event.history };
      this.#source = isTaken ? 'live' : 'copy';
      if (isTaken) this.#confirm(event);
      progress();
      this.#answered.resolve();
      this.#bell.ring();
    }
    return RETRY.minMs;
  }

  #confirm(event: WatchEvent): void {
    this.#confirmedAt = this.#options.runtime.now();
    if (event.type !== 'current' || this.#confirmedAt - this.#savedAt >= SAVE_TIME_EVERY_MS) this.#save();
  }

  /** Saves the newest state, after a save that is under way. */
  #save(): void {
    const { copy, report } = this.#options;
    if (copy === undefined) return;
    this.#savedAt = this.#confirmedAt;
    const wanted = this.#savedAt;
    void this.#saves.run(async () => {
      if (wanted !== this.#savedAt) return;
      const saved: SavedCopy = {
        version: 1,
        prefix: this.#prefix,
        confirmedAt: this.#confirmedAt,
        ...this.#follower.copy(),
      };
      await copy.save(JSON.stringify(saved)).catch((error: unknown) => {
        report(error, 'saving the local copy failed');
      });
    });
  }

  /** Takes the copy of an earlier run, before anything newer arrives. */
  async #loadCopy(): Promise<boolean> {
    try {
      const text = await this.#options.copy?.load();
      if (text === undefined) return false;
      const saved = parseDiscreetly('the copy', text) as Omit<SavedCopy, 'version'> & {
        readonly version: number;
      };
      if (saved.version !== 1 || saved.prefix !== this.#prefix) return false;
      await this.#follower.load(saved);
      this.#confirmedAt = saved.confirmedAt;
      return true;
    } catch (error) {
      this.#options.report(error, 'the local copy cannot be read, and is ignored');
      return false;
    }
  }
}
