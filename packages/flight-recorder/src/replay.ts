// Runs a recording again: restores the core from each checkpoint, and gives it the inputs that follow.
import type { ConsensusCore, CoreStatus } from '@quorate/replicated-log';
import { QuorateError } from '@quorate/runtime';
import { callInput, type InputName, readRecords, statusChecksum } from './core/records.js';
import { readRing } from './core/ring.js';

/** One input of a recorded core, and what came of it. */
export interface ReplayStep {
  /** Counts from 1, at the oldest step in the file. */
  readonly number: number;
  /** By the wall clock of the node, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** The method that was called, or `checkpoint` where the node started, the ring turned or a gap ended. */
  readonly input: InputName | 'checkpoint';
  /** The arguments. Commands have their length, and are all zeros. */
  readonly args: readonly unknown[];
  /** The return value: for `takeEffects` the messages and writes. */
  readonly result?: unknown;
  /** The error, if the core threw. */
  readonly error?: unknown;
  /** The status of the core afterwards. */
  readonly status: CoreStatus;
}

/**
 * Replays the content of a recorder's file, one step at a time. Of a file that is cut off or damaged, each half is replayed up to
 * its last whole block.
 *
 * Throws `NOT_A_RECORDING`, `MALFORMED_BYTES`, and `REPLAY_DIVERGED` if the core does not reach a status that the node recorded.
 */
export function* replay(file: Uint8Array): Generator<ReplayStep, void> {
  let core: ConsensusCore<unknown> | undefined;
  let number = 0;
  const diverged = (cause?: unknown): QuorateError =>
    new QuorateError(
      'REPLAY_DIVERGED',
      `at step ${number} the core differs from the recorded one: replay with the versions that the node ran`,
      { cause },
    );
  /** A checkpoint of another version may restore to something that cannot even tell its status. */
  const read = <T>(from: (core: ConsensusCore<unknown>) => T): T => {
    try {
      if (core !== undefined) return from(core);
    } catch (error) {
      throw diverged(error);
    }
    throw diverged();
  };

  for (const block of readRing(file).blocks) {
    for (const { kind, atMs, content } of readRecords(block)) {
      if (kind === 'status') {
        if (read(statusChecksum) !== content) throw diverged();
        continue;
      }
      if (kind === 'checkpoint') core = content as ConsensusCore<unknown>;
      const call =
        kind === 'checkpoint' ? { args: [] } : read((one) => attempt(one, kind, content as unknown[]));
      yield {
        number: ++number,
        atMs,
        input: kind,
        ...call,
        status: read((one) => structuredClone(one.status())),
      };
    }
  }
}

function attempt(
  core: ConsensusCore<unknown>,
  input: InputName,
  args: readonly unknown[],
): Pick<ReplayStep, 'args' | 'result' | 'error'> {
  try {
    return { args, result: callInput(core, input, args) };
  } catch (error) {
    return { args, error };
  }
}
