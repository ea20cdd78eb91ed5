import type { Index } from '@quorate/durable-log';

/**
 * The messages with entries that are on their way to one peer: a ring of their last indices and sizes. A leader
 * sends ahead of the answers while the window is not `full`.
 */
export class InflightWindow {
  private readonly last: Float64Array;
  private readonly sizes: Float64Array;
  private start = 0;
  private length = 0;
  private sum = 0;

  constructor(
    readonly maxMessages: number,
    readonly maxBytes: number,
  ) {
    this.last = new Float64Array(maxMessages);
    this.sizes = new Float64Array(maxMessages);
  }

  get full(): boolean {
    return this.length >= this.maxMessages || this.sum >= this.maxBytes;
  }

  get count(): number {
    return this.length;
  }

  get bytes(): number {
    return this.sum;
  }

  add(last: Index, bytes: number): void {
    const at = (this.start + this.length) % this.maxMessages;
    this.last[at] = last;
    this.sizes[at] = bytes;
    this.length++;
    this.sum += bytes;
  }

  /** An answer for `index` answers every message up to it. */
  freeUpTo(index: Index): void {
    while (this.length > 0 && (this.last[this.start] ?? 0) <= index) this.freeFirst();
  }

  /** Makes room for one message: a heartbeat came back, so the oldest answer may have been lost. */
  freeFirst(): void {
    if (this.length === 0) return;
    this.sum -= this.sizes[this.start] ?? 0;
    this.start = (this.start + 1) % this.maxMessages;
    this.length--;
  }

  clear(): void {
    this.start = 0;
    this.length = 0;
    this.sum = 0;
  }
}
