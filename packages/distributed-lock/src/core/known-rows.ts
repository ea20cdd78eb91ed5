import { type LeaseRead, type LeaseRow, soleHolderOf } from './lease-row.js';

/** The number of keys remembered; the one that was used longest ago is forgotten first. */
const MAX_KEYS = 4_096;

interface Known {
  readonly fence: number;
  /** Set while one claim has the row to itself. It surely holds until `untilMs`, on this client's monotonic clock. */
  readonly sole: { readonly owner: string; readonly row: LeaseRow; readonly untilMs: number } | undefined;
}

/** Remembers the rows that this client has seen last: to release a lock without reading, and to notice a restore. Pure. */
export class KnownRows {
  readonly #keys = new Map<string, Known>();

  /** The highest fence that was seen for the key. Its row, or else the floor, is never lower unless history was lost. */
  fenceOf(key: string): number {
    return this.#keys.get(key)?.fence ?? 0;
  }

  /** The row, if the owner had it to itself and its lease has not ended since. */
  heldAlone(key: string, owner: string, nowMs: number): LeaseRow | undefined {
    const sole = this.#keys.get(key)?.sole;
    return sole?.owner === owner && nowMs < sole.untilMs ? sole.row : undefined;
  }

  /** Notes the state of a key after a statement that was sent at `sentAtMs` of this client's clock. */
  note(key: string, { row, floor, nowMs }: LeaseRead, sentAtMs: number): void {
    const fence = Math.max(this.fenceOf(key), row?.fence ?? 0, floor);
    const holder = row && soleHolderOf(key, row.state);
    // Half of the time leaves room for any drift of the two clocks.
    const sole = holder && { owner: holder.owner, row, untilMs: sentAtMs + (holder.expiresAtMs - nowMs) / 2 };
    this.#keys.delete(key);
    this.#keys.set(key, { fence, sole });
    if (this.#keys.size <= MAX_KEYS) return;
    const [oldest = ''] = this.#keys.keys();
    this.#keys.delete(oldest);
  }
}
