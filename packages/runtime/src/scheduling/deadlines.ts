import { popHeap, pushHeap } from '../collections/heap.js';
import { detached } from '../context.js';
import type { Runtime, Timer } from '../runtime.js';

interface Bucket {
  /** Monotonic milliseconds, an integer. */
  readonly dueMs: number;
  first: DeadlineEntry | undefined;
}

let link: (entry: DeadlineEntry, bucket: Bucket) => void;
let unlink: (entry: DeadlineEntry) => void;

/** Something that ends at a deadline unless it is removed before. An entry is in one table at a time. */
export abstract class DeadlineEntry {
  /** The entries of one millisecond are a list. */
  #previous: DeadlineEntry | undefined;
  #next: DeadlineEntry | undefined;
  #bucket: Bucket | undefined;

  /** Called once when the deadline passed; the entry has been removed by then. */
  abstract expired(): void;

  static {
    link = (entry, bucket) => {
      const { first } = bucket;
      entry.#bucket = bucket;
      entry.#next = first;
      if (first !== undefined) first.#previous = entry;
      bucket.first = entry;
    };
    unlink = (entry) => {
      const bucket = entry.#bucket;
      if (bucket === undefined) return;
      const previous = entry.#previous;
      const next = entry.#next;
      if (previous === undefined) bucket.first = next;
      else previous.#next = next;
      if (next !== undefined) next.#previous = previous;
      entry.#bucket = entry.#previous = entry.#next = undefined;
    };
  }
}

class TimerEntry extends DeadlineEntry implements Timer {
  readonly #deadlines: Deadlines;
  readonly #run: () => void;

  constructor(deadlines: Deadlines, run: () => void) {
    super();
    this.#deadlines = deadlines;
    this.#run = run;
  }

  override expired(): void {
    this.#run();
  }

  cancel(): void {
    this.#deadlines.remove(this);
  }
}

/** Empty buckets are swept once there are more than this many. */
const MIN_SWEEP = 256;

/**
 * Many deadlines on one timer, which does not keep the process alive. Most requests end long before their deadline, so
 * adding and removing must cost next to nothing: an entry is linked into the bucket of its millisecond and unlinked
 * again; the timer is set for the earliest bucket and, when that one turns out to be empty, simply set again for the
 * next that is not. A deadline never fires early, and late by less than a millisecond plus what the runtime's timer adds.
 *
 * `expired` runs in an empty async context: the timer belongs to all entries, not to the
 * caller that added the first one.
 *
 * Invariant: `#heap` holds each bucket of `#buckets` once, the earliest first, and the timer is set for no later
 * than that one.
 */
export class Deadlines {
  readonly #runtime: Runtime;
  readonly #buckets = new Map<number, Bucket>();
  #heap: Bucket[] = [];
  #sweepAt = MIN_SWEEP;
  #timer: Timer | undefined;
  #timerDueMs = Infinity;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** `dueMs` is on the runtime's monotonic clock. */
  add(entry: DeadlineEntry, dueMs: number): void {
    const due = Math.ceil(dueMs);
    let bucket = this.#buckets.get(due);
    if (bucket === undefined) {
      if (this.#heap.length >= this.#sweepAt) this.#sweep();
      bucket = { dueMs: due, first: undefined };
      this.#buckets.set(due, bucket);
      pushHeap(this.#heap, bucket, earlier);
      if (due < this.#timerDueMs) this.#arm(due);
    }
    link(entry, bucket);
  }

  /**
   * Like {@link Deadlines.add}, but in milliseconds from now. A caller that has just read the clock can pass its time.
   */
  addAfter(entry: DeadlineEntry, delayMs: number, nowMs = this.#runtime.monotonic()): void {
    this.add(entry, nowMs + delayMs);
  }

  /** Like {@link Runtime.setTimer}, for callers that cancel most of their timers. */
  setTimer(delayMs: number, run: () => void): Timer {
    const entry = new TimerEntry(this, run);
    this.addAfter(entry, delayMs);
    return entry;
  }

  /** Does nothing when the entry is not in the table. */
  remove(entry: DeadlineEntry): void {
    unlink(entry);
  }

  /** Forgets every entry and cancels the timer. */
  clear(): void {
    for (const bucket of this.#heap) {
      for (let entry = bucket.first; entry !== undefined; entry = bucket.first) this.remove(entry);
    }
    this.#buckets.clear();
    this.#heap = [];
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#timerDueMs = Infinity;
  }

  #arm(dueMs: number): void {
    this.#timer?.cancel();
    this.#timerDueMs = dueMs;
    this.#timer = this.#runtime.setTimer(dueMs - this.#runtime.monotonic(), () => {
      this.#timer = undefined;
      this.#timerDueMs = Infinity;
      detached(() => this.#expire());
    });
  }

  #expire(): void {
    const now = this.#runtime.monotonic();
    for (;;) {
      const bucket = this.#heap[0];
      if (bucket === undefined) return;
      if (bucket.first !== undefined && bucket.dueMs > now) {
        if (bucket.dueMs < this.#timerDueMs) this.#arm(bucket.dueMs);
        return;
      }
      popHeap(this.#heap, earlier);
      this.#buckets.delete(bucket.dueMs);
      for (let entry = bucket.first; entry !== undefined; entry = bucket.first) {
        this.remove(entry);
        entry.expired();
      }
    }
  }

  /** Drops the empty buckets, so that a busy process with long deadlines does not collect them. */
  #sweep(): void {
    // An array in ascending order is a heap.
    this.#heap = this.#heap
      .filter((bucket) => bucket.first !== undefined || !this.#buckets.delete(bucket.dueMs))
      .sort((a, b) => a.dueMs - b.dueMs);
    this.#sweepAt = Math.max(MIN_SWEEP, 2 * this.#heap.length);
  }
}

const earlier = (a: Bucket, b: Bucket): boolean => a.dueMs < b.dueMs;
