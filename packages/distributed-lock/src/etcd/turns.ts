/**
 * Turns for the attempts of one process to take a key without waiting. Each writes only if the queue is as it has read it, so of n
 * that overlap, one succeeds. Racing again would take n² requests; in turn, each begins with the queue that the last one left.
 */
import { SerialQueue } from '@quorate/runtime/internal';
import type { QueuedClaim } from '../core/etcd-queue.js';

/** The claims of a key at one revision. */
export interface QueueView {
  readonly claims: readonly QueuedClaim[];
  readonly revision: number;
}

/** The turns of all keys. A key is kept only while it has attempts. */
export class Turns {
  readonly #keys = new Map<string, { readonly queue: SerialQueue; latest: QueueView; attempts: number }>();

  /** Runs `attempt` with `seen`, or with a later view that an attempt before it has returned. */
  async run<V extends QueueView>(
    key: string,
    seen: QueueView,
    attempt: (latest: QueueView) => Promise<V>,
  ): Promise<V> {
    const turns = this.#keys.get(key) ?? { queue: new SerialQueue(), latest: seen, attempts: 0 };
    this.#keys.set(key, turns);
    turns.attempts++;
    try {
      return await turns.queue.run(async () => {
        const view = await attempt(turns.latest.revision > seen.revision ? turns.latest : seen);
        turns.latest = view;
        return view;
      });
    } finally {
      if (--turns.attempts === 0) this.#keys.delete(key);
    }
  }
}
