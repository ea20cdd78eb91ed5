import { deadline, type Deadline, linkSignals, type Runtime } from '@quorate/runtime';
import type { CallOptions, Codec } from './contract.js';
import { ReplicationError } from './errors.js';

const DEFAULT_TIMEOUT_MS = 5_000;

/** Runs a user's call with its deadline, which also ends when the node stops. */
export async function limited<R>(
  runtime: Runtime,
  stopped: AbortSignal,
  { timeoutMs = DEFAULT_TIMEOUT_MS, signal }: CallOptions,
  work: (limit: Deadline) => Promise<R>,
): Promise<R> {
  stopped.throwIfAborted();
  // Signals are the largest single cost of a write, so a second one is made only for a caller who has one.
  using linked = signal === undefined ? undefined : linkSignals(signal, stopped);
  using limit = deadline(runtime, timeoutMs, { signal: linked?.signal ?? stopped });
  return await work(limit);
}

/** The bytes of a value. Throws `TOO_LARGE`. */
export function encodeValue<T>(codec: Codec<T>, key: string, value: T, maxValueBytes: number): Uint8Array {
  const bytes = codec.encode(value);
  if (bytes.length <= maxValueBytes) return bytes;
  throw new ReplicationError(
    'TOO_LARGE',
    `the value of ${JSON.stringify(key)} has ${String(bytes.length)} bytes, and maxValueBytes is ${String(maxValueBytes)}`,
  );
}
