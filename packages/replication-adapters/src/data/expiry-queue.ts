import type { Runtime } from '@quorate/runtime';
import { CLOSE_GRACE_MS, compareUtf8, type Loop, SortedSet } from '@quorate/runtime/internal';
import { inBackground } from '../support/background.js';
import { ReplicationError } from '../errors.js';
import type { FailureReporter } from '../support/failures.js';

/** The most keys that expire together. They share writes to the store. */
const AT_ONCE = 256;
/** The longest wait, because the wall clock may jump; also the pause after a failure. In milliseconds. */
const CHECK_MS = 1_000;

interface Due {
  readonly key: string;
  readonly atMs: number;
}

/** The keys that expire, the next one first. It starts no timer until there is one. */
export class ExpiryQueue {
  readonly #byKey = new Map<string, Due>();
  readonly #order = new SortedSet<Due>((a, b) => a.atMs - b.atMs || compareUtf8(a.key, b.key));
  #sweeper:
    | { readonly parts: Parameters<typeof inBackground>[0]; readonly expire: (key: string) => Promise<void> }
    | undefined;
  #loop: Loop | undefined;

  /** `delayOf` lets a node wait for another one, so that they do not both write the deletion. */
  constructor(private readonly delayOf: (key: string) => number = () => 0) {}

  /** Notes when the newest value of a key expires; undefined: never. */
  set(key: string, expiresAtMs: number | undefined): void {
    if (expiresAtMs === undefined && this.#byKey.size === 0) return;
    const before = this.#byKey.get(key);
    if (before !== undefined) this.#order.delete(before);
    if (expiresAtMs === undefined) {
      this.#byKey.delete(key);
      return;
    }
    const due = { key, atMs: expiresAtMs + this.delayOf(key) };
    this.#byKey.set(key, due);
    this.#order.add(due);
    if (this.#order.first === due) this.#wake();
  }

  /** Has a key checked by this time at the latest. For knowledge that may be older than that of the queue. */
  checkBy(key: string, atMs: number | undefined): void {
    if (atMs !== undefined && atMs < (this.#byKey.get(key)?.atMs ?? Infinity)) this.set(key, atMs);
  }

  /** Calls `expire` for each key that is due. That reads the key, and deletes it or calls `checkBy`. */
  start(
    parts: { readonly runtime: Runtime; readonly report: FailureReporter },
    expire: (key: string) => Promise<void>,
  ): void {
    this.#sweeper = { parts, expire };
    this.#wake();
  }

  async stop(): Promise<void> {
    this.#sweeper = undefined;
    await this.#loop?.stop(CLOSE_GRACE_MS);
  }

  #wake(): void {
    if (this.#sweeper === undefined || this.#byKey.size === 0) return;
    this.#loop ??= inBackground(this.#sweeper.parts, {
      what: 'expiring keys',
      turn: () => this.#sweep(),
      firstDelayMs: 1,
    });
    this.#loop.wake(this.#waitMs());
  }

  async #sweep(): Promise<number> {
    if (this.#sweeper === undefined) return Infinity;
    const { parts, expire } = this.#sweeper;
    const failures: unknown[] = [];
    const work: Promise<void>[] = [];
    const nowMs = parts.runtime.now();
    for (let due = this.#order.first; due !== undefined && due.atMs <= nowMs; due = this.#order.first) {
      const { key } = due;
      this.set(key, undefined);
      const retry = (error: unknown): void => {
        failures.push(error);
        this.checkBy(key, parts.runtime.now() + CHECK_MS);
      };
      if (work.push(expire(key).catch(retry)) === AT_ONCE) break;
    }
    await Promise.all(work);
    // The others are refusals of a node that is busy, cut off or closing, which its health shows.
    const unexpected = failures.find((error) => !(error instanceof ReplicationError));
    if (unexpected !== undefined) parts.report(unexpected);
    return failures.length > 0 && failures.length === work.length ? CHECK_MS / 10 : this.#waitMs();
  }

  #waitMs(): number {
    const next = this.#order.first;
    if (next === undefined || this.#sweeper === undefined) return Infinity;
    return Math.min(CHECK_MS, Math.max(0, Math.ceil(next.atMs - this.#sweeper.parts.runtime.now())));
  }
}
