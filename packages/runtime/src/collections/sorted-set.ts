/** A chunk is split when it has twice as many values. */
const CHUNK = 256;

/** Distinct values in order. They are kept in short sorted chunks, so a change moves a few hundred values at most. */
export class SortedSet<T> {
  /** No chunk is empty. */
  readonly #chunks: T[][] = [];

  constructor(private readonly compare: (a: T, b: T) => number) {}

  /** The lowest value. */
  get first(): T | undefined {
    return this.#chunks[0]?.[0];
  }

  /** Adds a value, unless an equal one is there. */
  add(value: T): void {
    const at = Math.min(this.#chunkOf(value), this.#chunks.length - 1);
    const chunk = this.#chunks[at];
    if (chunk === undefined) {
      this.#chunks.push([value]);
      return;
    }
    const index = this.#indexIn(chunk, value);
    if (this.#isAt(chunk, index, value)) return;
    chunk.splice(index, 0, value);
    if (chunk.length >= 2 * CHUNK) this.#chunks.splice(at + 1, 0, chunk.splice(CHUNK));
  }

  /** Removes the value that is equal to this one, if there is one. */
  delete(value: T): void {
    const at = this.#chunkOf(value);
    const chunk = this.#chunks[at] ?? [];
    const index = this.#indexIn(chunk, value);
    if (!this.#isAt(chunk, index, value)) return;
    chunk.splice(index, 1);
    if (chunk.length === 0) this.#chunks.splice(at, 1);
  }

  /** The first `limit` values that are not below `lowest`. */
  from(lowest: T, limit: number): T[] {
    const values: T[] = [];
    for (let at = this.#chunkOf(lowest); at < this.#chunks.length && values.length < limit; at++) {
      const chunk = this.#chunks[at] ?? [];
      const index = values.length === 0 ? this.#indexIn(chunk, lowest) : 0;
      values.push(...chunk.slice(index, index + limit - values.length));
    }
    return values;
  }

  #isAt(chunk: readonly T[], index: number, value: T): boolean {
    return index < chunk.length && this.compare(chunk[index] as T, value) === 0;
  }

  #chunkOf(value: T): number {
    return countBelow(this.#chunks, (chunk) => this.compare(chunk.at(-1) as T, value) < 0);
  }

  #indexIn(chunk: readonly T[], value: T): number {
    return countBelow(chunk, (one) => this.compare(one, value) < 0);
  }
}

/** The number of values at the beginning of a sorted list that are below a bound, by binary search. */
export function countBelow<T>(values: readonly T[], isBelow: (value: T) => boolean): number {
  let [low, high] = [0, values.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBelow(values[middle] as T)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Orders texts as their bytes in UTF-8 do, like a database with a binary collation. `<` differs above U+FFFF. */
export function compareUtf8(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at++) {
    if (a.charCodeAt(at) !== b.charCodeAt(at)) return (a.codePointAt(at) ?? 0) - (b.codePointAt(at) ?? 0);
  }
  return a.length - b.length;
}
