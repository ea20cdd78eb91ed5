/** After this many deletions, a small map is copied. */
const DELETIONS_PER_COPY = 128;

/**
 * A long-lived map of short-lived values. A `Map` replaces its table as entries come and go. Once it is in V8's old generation, so are
 * the tables that it discards, and they keep their values alive until the next full collection. This map stays young by copying itself.
 */
export class YoungMap<K, V> {
  #map = new Map<K, V>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  set(key: K, value: V): void {
    this.#map.set(key, value);
  }

  delete(key: K): void {
    this.#map.delete(key);
    if (++this.#deletions < Math.max(DELETIONS_PER_COPY, this.#map.size)) return;
    this.#map = new Map(this.#map);
    this.#deletions = 0;
  }

  /** A copy of the values, in the order in which their keys were added. */
  values(): V[] {
    return [...this.#map.values()];
  }
}
