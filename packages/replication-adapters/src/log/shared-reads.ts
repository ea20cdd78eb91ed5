import type { Entry } from '../store.js';

/** How many places are kept. Watches that keep up are all at the same one. */
const PLACES = 8;
const PAGE_BYTES = 256 * 1024;

/** The part of a `ReplicaLog` that watches read. */
interface WatchedLog {
  /** Changes with each write. */
  readonly count: number;
  at(seq: number): Promise<Entry | undefined>;
  read(after: number, maxBytes: number): Promise<readonly Entry[]>;
}

/** Lets all watches of a node share their reads of its log, until the next write. */
export class SharedReads {
  readonly #entries = new Map<number, Promise<Entry | undefined>>();
  readonly #pages = new Map<number, Promise<readonly Entry[]>>();
  #count = -1;

  constructor(private readonly log: WatchedLog) {}

  /** The last entry at or below `seq`. */
  at(seq: number): Promise<Entry | undefined> {
    return this.#shared(this.#entries, seq, () => this.log.at(seq));
  }

  /** The next entries above `seq`. */
  pageAfter(seq: number): Promise<readonly Entry[]> {
    return this.#shared(this.#pages, seq, () => this.log.read(seq, PAGE_BYTES));
  }

  #shared<R>(kept: Map<number, Promise<R>>, seq: number, read: () => Promise<R>): Promise<R> {
    if (this.#count !== this.log.count) {
      this.#count = this.log.count;
      this.#entries.clear();
      this.#pages.clear();
    }
    const known = kept.get(seq);
    if (known !== undefined) return known;
    const [oldest] = kept.keys();
    if (oldest !== undefined && kept.size >= PLACES) kept.delete(oldest);
    const reading = read();
    kept.set(seq, reading);
    reading.catch(() => kept.delete(seq));
    return reading;
  }
}
