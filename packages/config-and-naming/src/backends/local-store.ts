import { randomId, type Runtime, type Timer } from '@quorate/runtime';
import type { EntryWrite, PublishResult, Snapshot, WatchCall, WatchEvent } from '../contract.js';
import { RevisionStore } from '../core/revision-store.js';
import { Bell, localChanges, type Position, watchChanges } from './watch-changes.js';

/** A store in this process: entries expire by themselves, and watchers are notified. */
export class LocalStore {
  readonly #runtime: Runtime;
  readonly #store: RevisionStore;
  readonly #bell = new Bell();
  /** Revisions count within this object alone. */
  readonly #history: string;
  #timer: Timer | undefined;
  #timerAtMs = Number.POSITIVE_INFINITY;

  constructor(runtime: Runtime, store: RevisionStore = new RevisionStore()) {
    this.#runtime = runtime;
    this.#store = store;
    this.#history = randomId(runtime);
  }

  get(prefix: string): Snapshot {
    this.#tidy();
    return { ...this.#store.get(prefix), history: this.#history };
  }

  write(writes: readonly EntryWrite[]): PublishResult {
    return this.change((nowMs) => this.#store.write(writes, nowMs));
  }

  renew(keys: readonly string[], ttlMs: number): readonly string[] {
    return this.change((nowMs) => this.#store.renew(keys, ttlMs, nowMs));
  }

  watch(prefix: string, after: number, call?: WatchCall): AsyncIterable<WatchEvent> {
    const source = {
      runtime: this.#runtime,
      bell: this.#bell,
      confirmMs: 5_000,
      read: (below: string, position: Position) =>
        Promise.resolve(localChanges(this.#store, this.#history, below, position)),
    };
    return watchChanges(source, prefix, after, call);
  }

  /** Changes the store after everything that was due has expired, and notifies watchers. */
  change<T>(work: (nowMs: number) => T): T {
    this.#tidy();
    const { revision } = this.#store;
    const result = work(this.#runtime.monotonic());
    this.#tidy();
    if (this.#store.revision !== revision) this.#bell.ring();
    return result;
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** Removes expired entries, and comes back when the next one expires. */
  #tidy(): void {
    const nowMs = this.#runtime.monotonic();
    // A timer that comes too early stays, because most heartbeats move the next expiry.
    if (nowMs < this.#timerAtMs && this.#timerAtMs <= this.#store.earliestExpiryMs) return;
    if (this.#store.expire(nowMs)) this.#bell.ring();
    const nextMs = this.#store.nextExpiryMs() ?? Number.POSITIVE_INFINITY;
    this.#timer?.cancel();
    this.#timerAtMs = nextMs;
    if (nextMs === Number.POSITIVE_INFINITY) return;
    this.#timer = this.#runtime.setTimer(Math.max(1, nextMs - nowMs), () => {
      this.#timerAtMs = Number.POSITIVE_INFINITY;
      this.#tidy();
    });
  }
}
