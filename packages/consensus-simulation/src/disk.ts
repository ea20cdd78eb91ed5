import type { Entry, LoadedLog, PersistBatch, SnapshotMeta } from '@quorate/durable-log';
import type { Effects } from '@quorate/replicated-log';
import { Violation } from './violation.js';

/** What a simulated node keeps through a crash. */
export class Disk {
  state: Uint8Array = new Uint8Array();
  entries: Entry[] = [];
  base = { index: 0, term: 0 };
  snapshot: SnapshotMeta | undefined;
  readonly #forgetsState: boolean;

  constructor(forgetsState: boolean) {
    this.#forgetsState = forgetsState;
  }

  load(): LoadedLog {
    return {
      state: this.state,
      first: this.base.index + 1,
      last: this.base.index + this.entries.length,
      ...(this.snapshot !== undefined && { snapshot: this.snapshot }),
    };
  }

  write(effects: Effects<unknown>): void {
    const meta = effects.installSnapshot;
    if (meta !== undefined) {
      this.snapshot = meta;
      this.entries = [];
      this.base = { index: meta.index, term: meta.term };
    }
    if (effects.persist !== undefined) this.#persist(effects.persist);
  }

  #persist(batch: PersistBatch): void {
    if (batch.state !== undefined && !this.#forgetsState) this.state = batch.state;
    if (batch.truncateFrom !== undefined)
      this.entries.length = Math.max(0, batch.truncateFrom - this.base.index - 1);
    for (const entry of batch.entries) {
      if (entry.index !== this.base.index + this.entries.length + 1) {
        throw new Violation(
          `entry ${String(entry.index)} is written behind ${String(this.base.index + this.entries.length)}`,
        );
      }
      this.entries.push(entry);
    }
  }
}
