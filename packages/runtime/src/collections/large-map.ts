/** The entries that are kept in one plain `Map`. */
const FIRST_ENTRIES = 16_384;
const SHARDS = 256;

/**
 * A map by strings whose growth never holds the event loop. V8 copies a `Map` whenever its size doubles, which takes over 100 ms
 * at half a million keys. So only the first entries are in one `Map`, in the order of their insertion. Further ones are spread
 * over many, in no particular order.
 */
export class LargeMap<V extends object | string | number | boolean> {
  readonly #first = new Map<string, V>();
  readonly #maps = [this.#first];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: string): V | undefined {
    return this.#first.get(key) ?? this.#shardOf(key)?.get(key);
  }

  has(key: string): boolean {
    return this.get(key) !== undefined;
  }

  set(key: string, value: V): void {
    if (this.#maps.length === 1 && this.#first.size >= FIRST_ENTRIES)
      for (let count = 0; count < SHARDS; count++) this.#maps.push(new Map());
    const shard = this.#shardOf(key);
    const map = shard === undefined || this.#first.has(key) ? this.#first : shard;
    const before = map.size;
    this.#size += map.set(key, value).size - before;
  }

  delete(key: string): boolean {
    const had = this.#first.delete(key) || this.#shardOf(key)?.delete(key) === true;
    if (had) this.#size--;
    return had;
  }

  /** A copy of the keys, which V8 makes in bulk. */
  keys(): string[] {
    return ([] as string[]).concat(...this.#maps.map((map) => [...map.keys()]));
  }

  /** A copy of the values, in the order of {@link LargeMap.keys}. */
  values(): V[] {
    return ([] as V[]).concat(...this.#maps.map((map) => [...map.values()]));
  }

  #shardOf(key: string): Map<string, V> | undefined {
    if (this.#maps.length === 1) return undefined;
    // FNV-1a, of which the highest bits are the best mixed.
    let hash = 0x811c9dc5;
    for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key.charCodeAt(at), 0x01000193);
    return this.#maps[1 + ((hash >>> 16) % SHARDS)];
  }
}
