/**
 * Notices that PostgreSQL shuts down while a stream is behind.
 *
 * The server stays up until each stream has received the end of its log, and refuses all new connections meanwhile. Its request
 * for that confirmation waits behind the backlog, where a slow or paused reader does not see it. A new connection gets the
 * refusal at once. A smart shutdown refuses in the same way while sessions still write, so a stream that keeps up is not checked.
 */
import { linkSignals, type Timer } from '@quorate/runtime';
import { sqlStateOf } from '@quorate/sql';
import type { ReaderSettings } from './pg-changes-settings.js';
import { ReplicationSession } from './pg-replication-session.js';

const CHECK_MS = 3_000;
const CANNOT_CONNECT_NOW = '57P03';

/** The stream that is watched. */
interface WatchedStream {
  isPaused(): boolean;
  onShutdown(refusal: Error): void;
}

/** Opens a short connection every three seconds while the stream is behind, and none otherwise. */
export class ShutdownWatch {
  readonly #settings: ReaderSettings;
  readonly #stream: WatchedStream;
  readonly #stopped = new AbortController();
  /** Present from the moment that a check is planned until it has ended. */
  #timer: Timer | undefined;
  #hasLateChanges = false;

  constructor(settings: ReaderSettings, stream: WatchedStream) {
    this.#settings = settings;
    this.#stream = stream;
  }

  /** The server has sent a change long after its commit. */
  noteLateChange(): void {
    this.#hasLateChanges = true;
    this.checkSoon();
  }

  /** Plans a check, which takes place if the stream is then paused or has had late changes. */
  checkSoon(): void {
    if (this.#timer !== undefined || this.#stopped.signal.aborted) return;
    this.#timer = this.#settings.runtime.setTimer(CHECK_MS, () => void this.#check());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#stopped.abort();
  }

  async #check(): Promise<void> {
    const settings = this.#settings;
    using ended = linkSignals(settings.signal, this.#stopped.signal);
    const isBehind = this.#hasLateChanges || this.#stream.isPaused();
    this.#hasLateChanges = false;
    try {
      const beside = { ...settings, connect: settings.connectBeside, signal: ended.signal };
      if (isBehind) await ReplicationSession.once(beside, () => Promise.resolve());
    } catch (error) {
      // Any other failure, such as a server without a free connection, says nothing about the stream.
      if (sqlStateOf(error) === CANNOT_CONNECT_NOW) this.#stream.onShutdown(error as Error);
    }
    this.#timer = undefined;
    if (this.#stream.isPaused() && !ended.signal.aborted) this.checkSoon();
  }
}
