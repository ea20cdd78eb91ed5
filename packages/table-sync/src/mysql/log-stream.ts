/** Reads the binary log without a pause, also while a round is read or stored, so that the server may purge it. */
import { abortable, DeadlineError, type Deferred, deferred, errorCode, type Timer } from '@quorate/runtime';
import { mysqlErrorNumber } from '@quorate/sql';
import { dumpRequest, dumpSettings } from '../binlog/dump.js';
import type { LogEntry, LogPosition } from '../binlog/entries.js';
import { LogReader } from '../binlog/reader.js';
import type { ConnectionLimits, SourceConnection } from './connection.js';
import { LogLost } from './interruptions.js';
import { comparePlaces, type FileOffset } from './position.js';
import { lacksRights } from './server.js';

/** Receives each entry, with the place after it and its time in seconds on the server's clock. An error ends the session. */
export type LogListener = (entry: LogEntry, position: LogPosition, timestamp: number) => void;

const CANNOT_SEND_LOG = 1236;
const ACCESS_DENIED = [1045, 1227];
const MAX_HEARTBEAT_MS = 10_000;

/** The log of one session. */
export class LogStream {
  /** The place after the last entry. */
  place: FileOffset | undefined;
  #heardAt: number;
  #movedAt: number;
  #waiter: { readonly isMet: () => boolean; readonly met: Deferred<void> } | undefined;
  #timer: Timer | undefined;

  private constructor(private readonly limits: ConnectionLimits) {
    this.#heardAt = this.#movedAt = limits.runtime.monotonic();
  }

  /** Asks for the log from `start` on. The connection takes no statement afterwards. */
  static async open(
    connection: SourceConnection,
    limits: ConnectionLimits,
    { isMariadb, start }: { readonly isMariadb: boolean; readonly start: FileOffset },
    listener: LogListener,
  ): Promise<LogStream> {
    const { runtime, timeoutMs, ending } = limits;
    await connection.query(dumpSettings(isMariadb, Math.min(MAX_HEARTBEAT_MS, Math.ceil(timeoutMs / 3))));
    const [log, reader, socket] = [new LogStream(limits), new LogReader(start), connection.takeSocket()];
    socket.on('data', (bytes: Buffer) => {
      try {
        log.#read(reader, bytes, listener);
      } catch (error) {
        ending.abort(explained(error));
      }
    });
    // The server drops a reader when another one comes with the same id.
    socket.write(dumpRequest(start, 2 ** 31 + Math.floor(runtime.random() * 2 ** 31)));
    log.#watchSilence();
    ending.signal.addEventListener('abort', () => log.#timer?.cancel(), { once: true });
    return log;
  }

  /** Resolves when the log has been read up to a place. A server that has reset its log may keep sending only heartbeats. */
  async reach(place: FileOffset): Promise<void> {
    const { runtime, timeoutMs, ending } = this.limits;
    const isMet = (): boolean => this.place !== undefined && comparePlaces(this.place, place) >= 0;
    ending.signal.throwIfAborted();
    while (!isMet()) {
      const began = runtime.monotonic();
      await this.until(isMet, timeoutMs);
      if (!isMet() && this.#movedAt <= began) throw new DeadlineError(timeoutMs, "reading the source's log");
    }
  }

  /** Resolves when an entry makes `isMet` true, and at the latest after `waitMs`. There is only one waiter at a time. */
  async until(isMet: () => boolean, waitMs: number): Promise<void> {
    if (isMet()) return;
    const { runtime, ending } = this.limits;
    const { met } = (this.#waiter = { isMet, met: deferred() });
    const timer = runtime.setTimer(waitMs, () => met.resolve());
    try {
      await abortable(met.promise, ending.signal);
    } finally {
      timer.cancel();
      this.#waiter = undefined;
    }
  }

  #read(reader: LogReader, bytes: Buffer, listener: LogListener): void {
    const before = this.place;
    this.#heardAt = this.limits.runtime.monotonic();
    reader.push(bytes);
    let isHeartbeat = false;
    for (let entry = reader.next(); entry !== undefined; entry = reader.next()) {
      const { position } = reader;
      listener(entry, position, reader.timestamp);
      this.place = position;
      isHeartbeat = entry.kind === 'idle' && before !== undefined && comparePlaces(before, position) === 0;
    }
    if (!isHeartbeat) this.#movedAt = this.#heardAt;
    if (this.#waiter?.isMet() === true) this.#waiter.met.resolve();
  }

  #watchSilence(): void {
    const { runtime, timeoutMs, ending } = this.limits;
    const leftMs = this.#heardAt + timeoutMs - runtime.monotonic();
    if (leftMs <= 0) ending.abort(new DeadlineError(timeoutMs, "reading the source's log"));
    else this.#timer = runtime.setTimer(leftMs, () => this.#watchSilence());
  }
}

function explained(error: unknown): unknown {
  const errno = mysqlErrorNumber(error) ?? 0;
  if (ACCESS_DENIED.includes(errno)) return lacksRights();
  if (errno !== CANNOT_SEND_LOG && errorCode(error) !== 'LOG_DAMAGED') return error;
  return new LogLost(`the source's log was purged, reset or damaged (${(error as Error).message})`, {
    cause: error,
  });
}
