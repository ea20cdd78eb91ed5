/**
 * Lets the intake of a service store several messages of one key at once. A subscription begins only the first message of a key,
 * so its batch takes the others along. When their turn comes, they are only acknowledged.
 */
import { GROUP_HEADER } from '@quorate/outbox/internal';
import type { Delivery } from '../contract.js';
import { readMessage } from './read-message.js';

/** A message that a batch takes along. */
export interface Follower {
  readonly message: object;
  readonly markHandled: () => void;
}

/** Reads up to `most` of the messages that wait behind a running one, in their order. */
export type Followers = (most: number) => Promise<Follower[]>;

/** The messages that a subscription holds, by key. */
export class KeyLines {
  readonly #lines = new Map<string, Set<Delivery>>();
  readonly #handled = new Set<Delivery>();

  add(delivery: Delivery): void {
    const { key } = delivery.record;
    this.#lines.set(key, (this.#lines.get(key) ?? new Set<Delivery>()).add(delivery));
  }

  delete(delivery: Delivery): void {
    const line = this.#lines.get(delivery.record.key);
    line?.delete(delivery);
    if (line?.size === 0) this.#lines.delete(delivery.record.key);
    this.#handled.delete(delivery);
  }

  isHandled(delivery: Delivery): boolean {
    return this.#handled.has(delivery);
  }

  /** The followers of a key's first message. They end before one that needs a decision of its own, or may be lost by itself. */
  behind({ record: { key }, signal }: Delivery): Followers {
    return async (most) => {
      const followers: Follower[] = [];
      const [, ...others] = this.#lines.get(key) ?? [];
      for (const next of others.slice(0, most)) {
        if (next.signal !== signal || next.recalled?.aborted === true || GROUP_HEADER in next.record.headers)
          break;
        const message = await readMessage(next, 1, {}).catch(() => undefined);
        if (message === undefined) break;
        followers.push({ message, markHandled: () => this.#handled.add(next) });
      }
      return followers;
    };
  }
}
