/**
 * Leaves the retries of messages that keep failing to a later drain.
 *
 * A drain of all parts visits the relay again for each round of work that its handlers and tasks cause. If those visits also took every
 * retry that has become due, a failing handler that begins work would cause the next round, and the drain might never end. So a visit
 * passes over the keys whose message has failed twice in earlier visits of the same drain.
 */
import type { Judged } from '../../store-contracts/relay-store.js';

/** A relay, as the drain of all parts sees it. */
export interface DefersRetries {
  /** Treats the visits from now on as one drain, until the result is disposed. Nothing is deferred while `mayDefer` is false. */
  deferRetries(mayDefer: () => boolean): Disposable;
}

/** Hashes of keys by their topic. */
export type TopicKeys = ReadonlyMap<string, readonly number[]>;

const FAILURES = 2;
/** Each read of a page names the deferred keys of a topic. */
const MAX_KEYS = 10_000;

/** See the top of this file. */
export class DeferredRetries {
  #drain:
    | {
        readonly mayDefer: () => boolean;
        readonly failures: Map<string, Map<number, number>>;
        keys?: TopicKeys;
      }
    | undefined;

  /** The keys that a page leaves out now. */
  get keys(): TopicKeys | undefined {
    return this.#drain?.mayDefer() === true ? this.#drain.keys : undefined;
  }

  /** A drain that overlaps another starts afresh, because it must take all that is due when it begins. */
  beginDrain(mayDefer: () => boolean): Disposable {
    const drain = (this.#drain = { mayDefer, failures: new Map() });
    return {
      [Symbol.dispose]: () => {
        if (this.#drain === drain) this.#drain = undefined;
      },
    };
  }

  beginVisit(): void {
    if (this.#drain === undefined) return;
    const keys = new Map<string, number[]>();
    for (const [topic, counts] of this.#drain.failures) {
      const hashes = [...counts].flatMap(([hash, count]) => (count >= FAILURES ? [hash] : []));
      if (hashes.length > 0) keys.set(topic, hashes);
    }
    this.#drain.keys = keys;
  }

  onJudged<T extends object>(judged: readonly Judged<T>[]): void {
    const failures = this.#drain?.failures;
    if (failures === undefined) return;
    for (const { fetched, verdict } of judged) {
      const counts = failures.get(fetched.topic) ?? new Map<number, number>();
      const count = counts.get(fetched.keyHash) ?? 0;
      if (verdict.do !== 'retry') counts.delete(fetched.keyHash);
      else if (count > 0 || counts.size < MAX_KEYS)
        failures.set(fetched.topic, counts.set(fetched.keyHash, count + 1));
    }
  }
}
