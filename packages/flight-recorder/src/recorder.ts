// Records a core: a checkpoint, then every input. Before a half of the ring is full, a new checkpoint begins the other one.
// Inputs that cannot be kept leave a gap up to the next checkpoint; the node never waits.
import type { ConsensusCore, CoreStatus } from '@quorate/replicated-log';
import {
  errorReporter,
  type ErrorReportOptions,
  integerOption,
  InvalidOptionError,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import { callInput, type InputName, INPUTS, RecordWriter, statusChecksum } from './core/records.js';
import { RingFile } from './ring-file.js';

/** Options of {@link openFlightRecorder}. */
export interface FlightRecorderOptions extends ErrorReportOptions {
  /** The path of the file, one for each node. Its folder must exist. */
  readonly file: string;
  /**
   * The size that the file never exceeds, in bytes, from 64 KiB to 1 GiB. A checkpoint must fit into a quarter; it takes about
   * 60 bytes for each entry that the node keeps. Danger: a file that was written with another size is emptied.
   * @defaultValue 8_388_608
   */
  readonly maxBytes?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** Keeps the last inputs of one node. Made by {@link openFlightRecorder}. */
export interface FlightRecorder extends AsyncDisposable {
  /** Returns a core for `startNode` that behaves like the given one and is recorded. An earlier one is no longer recorded. */
  record<M, S extends CoreStatus>(core: ConsensusCore<M, S>): ConsensusCore<M, S>;
  /** Ends the recording at once and writes the rest. The node may go on. Idempotent. */
  close(): Promise<void>;
}

/** The first input after this time writes those before it. Cores tick all the time, so no timer is needed. */
const FLUSH_MS = 100;
const BLOCK_BYTES = 65_536;

/**
 * Opens a ring file for the inputs of a raft, paxos or zab core, and keeps what earlier runs recorded in it. A failure while
 * recording, such as a full disk, is reported once and ends the recording, never the node.
 *
 * Rejects with `INVALID_OPTION`, with `NOT_A_RECORDING` rather than overwrite another file, and with errors of the file system.
 */
export async function openFlightRecorder(options: FlightRecorderOptions): Promise<FlightRecorder> {
  optionNames('options', options, { file: true, maxBytes: true, runtime: true, onError: true, logger: true });
  if (typeof options.file !== 'string') throw new InvalidOptionError('file', options.file, 'a path');
  const maxBytes = integerOption('maxBytes', options.maxBytes ?? 2 ** 23, { min: 2 ** 16, max: 2 ** 30 });
  const { runtime = systemRuntime } = options;
  const report = errorReporter(runtime, options);
  const file = await RingFile.open(options.file, maxBytes, fail);
  const { ring } = file;
  const blockBytes = Math.min(BLOCK_BYTES, ring.halfBytes / 16);
  const reserveBytes = 4 * blockBytes;

  let recorded: ConsensusCore<unknown> | undefined;
  /** The inputs that are not written yet; undefined in a gap. */
  let block: RecordWriter | undefined;
  let flushedAtMs = 0;
  let closed: Promise<void> | undefined;

  function fail(error: unknown): void {
    recorded = block = undefined;
    report(error, `the flight recorder of ${describeValue(options.file)} has stopped`);
  }

  function guarded(work: (core: ConsensusCore<unknown>, atMs: number) => void): void {
    try {
      if (recorded !== undefined) work(recorded, runtime.now());
    } catch (error) {
      fail(error);
    }
  }

  function flush(core: ConsensusCore<unknown>, atMs: number): void {
    flushedAtMs = atMs;
    if (block === undefined) return;
    const bytes = block.add({ kind: 'status', atMs, content: statusChecksum(core) }).bytes.finish();
    block = bytes.length <= ring.roomBytes ? new RecordWriter() : undefined;
    if (block !== undefined) file.append(bytes);
  }

  function checkpoint(core: ConsensusCore<unknown>, atMs: number): void {
    if (file.queuedBytes > maxBytes) return;
    const { bytes, metFunction } = new RecordWriter().add({ kind: 'checkpoint', atMs, content: core });
    // The next flush tries again; the reserve takes the inputs until then.
    if (metFunction) return;
    if (bytes.length > maxBytes / 4)
      throw new InvalidOptionError(
        'maxBytes',
        maxBytes,
        `at least ${4 * bytes.length} for the log of this node`,
      );
    if (ring.roomBytes < bytes.length + reserveBytes) ring.turn();
    file.append(bytes.finish());
    block = new RecordWriter();
  }

  function input(core: ConsensusCore<unknown>, kind: InputName, args: readonly unknown[]): unknown {
    if (core !== recorded) return callInput(core, kind, args);
    guarded((_, atMs) => {
      if (Math.abs(atMs - flushedAtMs) >= FLUSH_MS || (block?.bytes.length ?? 0) >= blockBytes) {
        flush(core, atMs);
        if (block === undefined || ring.roomBytes < reserveBytes) checkpoint(core, atMs);
      }
      block?.add({ kind, atMs, content: args });
    });
    try {
      return callInput(core, kind, args);
    } catch (error) {
      // The process may die of this error, and this is the input that everybody will want to see.
      guarded(flush);
      guarded(() => file.writeNow());
      throw error;
    }
  }

  function follow(core: ConsensusCore<unknown> | undefined): void {
    guarded(flush);
    recorded = core;
    block = undefined;
    guarded(checkpoint);
  }

  function close(): Promise<void> {
    follow(undefined);
    return (closed ??= file.close());
  }

  return {
    record(core) {
      if (closed === undefined) follow(core);
      const inputs = Object.keys(INPUTS).map((name) => [
        name,
        (...args: unknown[]) => input(core, name as InputName, args),
      ]);
      return {
        ...(Object.fromEntries(inputs) as Pick<typeof core, InputName>),
        id: core.id,
        status: () => core.status(),
        hasEffects: () => core.hasEffects(),
        snapshotMeta: () => core.snapshotMeta(),
        ...(core.canElect && { canElect: core.canElect.bind(core) }),
      };
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}
