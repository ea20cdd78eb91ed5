/** The watches of waiting claims. */
import type { ClaimId, ClaimWatch } from '@quorate/distributed-lock';
import type { Runtime } from '@quorate/runtime';
import { permitCountdown, predecessorOf, type QueuedClaim } from '../core/etcd-queue.js';
import type { KeyLayout } from './key-layout.js';
import type { WatchDeletions } from './streams.js';

/** After etcd has ended a watch, the claim asks again after this delay. */
const WATCH_AGAIN_MS = 100;

/** Notifies each waiting claim when the ones that block it are gone. That grants nothing: the claim then reads the queue. */
export class Waits {
  readonly #keys: KeyLayout;
  readonly #watchDeletions: WatchDeletions;
  readonly #runtime: Runtime;
  /** By the claims' own keys. */
  readonly #watchers = new Map<string, { readonly on: string; readonly stop: () => void }>();

  constructor(keys: KeyLayout, watchDeletions: WatchDeletions, runtime: Runtime) {
    this.#keys = keys;
    this.#watchDeletions = watchDeletions;
    this.#runtime = runtime;
  }

  /** Watches for the claim at the position `at` of `claims`, which is the queue at the revision `seen`. */
  watch(claim: ClaimId, claims: readonly QueuedClaim[], at: number, watch: ClaimWatch, seen: number): void {
    const { key } = claim;
    const own = this.#keys.keyOf(claim);
    const queue = this.#keys.queueName(key);
    const before = predecessorOf(claims, at);
    // A claim that was made anew has others before it, and counts anew.
    const on = before === undefined ? `${queue}\n${String(claims[at]?.revision)}` : queue + before.owner;
    if (this.#watchers.get(own)?.on === on) return;
    this.unwatch(claim);
    const range = before === undefined ? this.#keys.queueOf(key) : { key: Buffer.from(on) };
    const mayBeDue = before === undefined ? permitCountdown(claims, at) : () => true;
    const stop = this.#watchDeletions(range, seen, {
      deleted: (name) => {
        if (mayBeDue(name.slice(queue.length))) watch.changed();
      },
      ended: () => {
        // Asking again makes another.
        this.#watchers.delete(own);
        this.#runtime.setTimer(WATCH_AGAIN_MS, () => watch.changed());
      },
    });
    this.#watchers.set(own, { on, stop });
  }

  unwatch(claim: ClaimId): void {
    const own = this.#keys.keyOf(claim);
    this.#watchers.get(own)?.stop();
    this.#watchers.delete(own);
  }

  close(): void {
    for (const { stop } of this.#watchers.values()) stop();
    this.#watchers.clear();
  }
}
