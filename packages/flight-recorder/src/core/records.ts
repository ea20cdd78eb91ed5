// The content of a block: checkpoints of a core, its inputs, and checksums of its status, each with its time.
import { crc32c } from '@quorate/durable-log';
import type { ConsensusCore } from '@quorate/replicated-log';
import { isMap } from '@quorate/runtime/internal';
import { ValueReader, ValueWriter } from './values.js';

/** The methods that can change a core. */
export type InputName = Exclude<
  keyof ConsensusCore<unknown>,
  'id' | 'status' | 'hasEffects' | 'snapshotMeta' | 'canElect'
>;

/** An object, so that the compiler notices when the contract gains a method. */
export const INPUTS: Readonly<Record<InputName, true>> = {
  tick: true,
  step: true,
  propose: true,
  readBarrier: true,
  changeMembership: true,
  transferLeadership: true,
  reportStall: true,
  reportUnreachable: true,
  reportSnapshot: true,
  snapshotMessage: true,
  takeEffects: true,
  persisted: true,
  applied: true,
  compact: true,
};

interface FlightRecord {
  readonly kind: InputName | 'checkpoint' | 'status';
  readonly atMs: number;
  readonly content: unknown;
}

/** Collects the records of one block. */
export class RecordWriter extends ValueWriter {
  #atMs = 0;

  add({ kind, atMs, content }: FlightRecord): this {
    this.write(kind).write(atMs - this.#atMs);
    this.#atMs = atMs;
    return this.write(content, kind === 'propose');
  }
}

/** The records of one block. Throws `MalformedBytesError`. */
export function* readRecords(block: Uint8Array): Generator<FlightRecord> {
  const values = new ValueReader(block);
  let atMs = 0;
  while (values.bytes.remaining > 0) {
    const [kind, passedMs, content] = [values.read(), values.read(), values.read()];
    const isInput = typeof kind === 'string' && Object.hasOwn(INPUTS, kind) && Array.isArray(content);
    if (!isInput && kind !== 'checkpoint' && kind !== 'status') values.bytes.fail('an unknown record');
    atMs += typeof passedMs === 'number' ? passedMs : values.bytes.fail('a time that is not a number');
    yield { kind: kind as FlightRecord['kind'], atMs, content };
  }
}

/** Calls an input by its name. */
export function callInput(core: ConsensusCore<unknown>, input: InputName, args: readonly unknown[]): unknown {
  return (core[input] as (...args: readonly unknown[]) => unknown)(...args);
}

/** Lets a replay notice that it has left the path of the node. */
export function statusChecksum(core: ConsensusCore<unknown>): number {
  const text = JSON.stringify(core.status(), (_, value: unknown) => (isMap(value) ? [...value] : value));
  return crc32c(Buffer.from(text));
}
