import type { LogStorage, PersistBatch } from '@quorate/durable-log';
import { type ClusterRecord, decodeRecord, encodeRecord, isBlank } from '../core/cluster-format.js';

/**
 * The hard state of a storage: the node's record of its cluster, followed by the state of its core. The record is thus
 * copied, restored and lost together with the entries, in every kind of storage.
 */
export class HardState {
  readonly #storage: LogStorage;
  #record: ClusterRecord;
  #prefix: Uint8Array;
  #core: Uint8Array;
  #isWritten = true;

  /** Throws `MalformedBytesError` for a damaged record. */
  constructor(storage: LogStorage, stored: Uint8Array) {
    const { record, core } = decodeRecord(stored);
    this.#storage = storage;
    this.#record = record;
    this.#prefix = encodeRecord(record);
    this.#core = core;
  }

  /** The core's part, as it was last written. */
  get core(): Uint8Array {
    return this.#core;
  }

  get record(): ClusterRecord {
    return this.#record;
  }

  /** Replaces the record. It reaches the storage with the core's next state, or with {@link HardState.save}. */
  set record(record: ClusterRecord) {
    this.#record = record;
    this.#prefix = encodeRecord(record);
    this.#isWritten = isBlank(record);
  }

  /** Whether the storage was given the record. A blank one is never stored. */
  get isWritten(): boolean {
    return this.#isWritten;
  }

  /** Writes a batch of the core. */
  write(batch: PersistBatch, options: { readonly sync: boolean }): Promise<void> {
    if (batch.state === undefined) return this.#storage.write(batch, options);
    this.#core = batch.state;
    this.#isWritten = true;
    const state = new Uint8Array(this.#prefix.length + batch.state.length);
    state.set(this.#prefix);
    state.set(batch.state, this.#prefix.length);
    return this.#storage.write({ ...batch, state }, options);
  }

  /** Makes the record durable. */
  save(): Promise<void> {
    return this.write({ state: this.#core, entries: [] }, { sync: true });
  }
}
