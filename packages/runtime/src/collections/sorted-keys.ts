/** An index for stores in memory, which lists the keys below a prefix without reading the others. */

/** A run that reaches this length is split, so that a change moves few keys. */
const RUN_KEYS = 512;

/** A set of strings in the order of `<`. */
export class SortedKeys {
  /** Sorted, and none is empty. */
  readonly #runs: string[][] = [];

  constructor(keys: Iterable<string> = []) {
    for (const key of keys) this.add(key);
  }

  add(key: string): void {
    const { run, index, at } = this.#find(key);
    if (run === undefined) this.#runs.push([key]);
    else if (run[at] !== key) run.splice(at, 0, key);
    if (run?.length === RUN_KEYS) this.#runs.splice(index + 1, 0, run.splice(RUN_KEYS / 2));
  }

  delete(key: string): void {
    const { run, index, at } = this.#find(key);
    if (run?.[at] !== key) return;
    run.splice(at, 1);
    if (run.length === 0) this.#runs.splice(index, 1);
  }

  /** The keys that begin with `prefix`, in order. */
  withPrefix(prefix: string): string[] {
    const keys: string[] = [];
    for (let { index, at } = this.#find(prefix); index < this.#runs.length; index++, at = 0) {
      for (const key of this.#runs[index]?.slice(at) ?? []) {
        if (!key.startsWith(prefix)) return keys;
        keys.push(key);
      }
    }
    return keys;
  }

  /** The place at which a key is, or belongs. */
  #find(key: string): { readonly run: string[] | undefined; readonly index: number; readonly at: number } {
    const runs = this.#runs;
    const index = firstWhere(runs.length - 1, (one) => (runs[one]?.at(-1) ?? '') >= key);
    const run = runs[index];
    return { run, index, at: firstWhere(run?.length ?? 0, (one) => (run?.[one] ?? '') >= key) };
  }
}

/** The first number below `end` from which on `holds` is true, or else `end`. */
function firstWhere(end: number, holds: (at: number) => boolean): number {
  let [low, high] = [0, end];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
