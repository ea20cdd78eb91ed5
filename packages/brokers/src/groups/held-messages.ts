import { type Deferred, deferred } from '@quorate/runtime';
import type { BrokerRecord } from '../contract.js';
import { memoryOf } from '../driver/record-size.js';

/** The messages of one key that a member holds. */
interface Lane {
  count: number;
  bytes: number;
}

/**
 * Counts what a member holds. Messages that wait behind a failing one of their key have a limit of their own, so they take
 * no room from other keys. The failing ones do, or an outage would use up the attempts of every key.
 */
export class HeldMessages {
  readonly #lanes = new Map<string, Lane>();
  /** From a failure until the lane is empty: its backlog also takes time once the handler works again. */
  readonly #blocked = new Map<string, Lane>();
  #count = 0;
  /** Shared by all who wait for room: a driver may ask once for each topic. */
  #changed: Deferred<void> | undefined;
  #onUnblocked: (() => void) | undefined;

  constructor(
    readonly maxInFlight: number,
    readonly maxBlockedBytes: number,
    /** A lower limit that holds at present. */
    readonly wanted: () => number = () => Infinity,
  ) {}

  /** The number of messages that may come now. */
  get room(): number {
    let [waiting, bytes] = [0, 0];
    for (const lane of this.#blocked.values()) {
      waiting += lane.count - 1;
      bytes += lane.bytes;
    }
    const share = bytes <= this.maxBlockedBytes ? 1 : this.maxBlockedBytes / bytes;
    return Math.min(this.maxInFlight, this.wanted()) - this.#count + Math.floor(waiting * share);
  }

  /** Resolves with the room once there is some, or after `closing` has aborted and {@link wake} was called. */
  async whenRoom(closing: AbortSignal): Promise<number> {
    while (this.room <= 0 && !closing.aborted) {
      this.#changed ??= deferred();
      await this.#changed.promise;
    }
    return Math.max(1, this.room);
  }

  /** Lets those who wait for room check again. */
  wake(): void {
    this.#changed?.resolve();
    this.#changed = undefined;
  }

  /** The keys that have failed and still have messages here. */
  blockedKeys(): string[] {
    return [...this.#blocked.keys()];
  }

  /** Sets the one function that is called when a key has left {@link blockedKeys}. */
  onUnblocked(listener: () => void): void {
    this.#onUnblocked = listener;
  }

  /** Counts a message, until the returned function is called. */
  add(record: BrokerRecord): () => void {
    const { key } = record;
    const bytes = memoryOf(record);
    const lane = this.#lanes.get(key) ?? { count: 0, bytes: 0 };
    this.#lanes.set(key, lane);
    this.#count++;
    lane.count++;
    lane.bytes += bytes;
    return () => {
      this.#count--;
      lane.bytes -= bytes;
      this.wake();
      if (--lane.count > 0) return;
      this.#lanes.delete(key);
      if (this.#blocked.delete(key)) this.#onUnblocked?.();
    };
  }

  /** Notes that a message of the key has failed, and that the others wait for it. */
  block(key: string): void {
    const lane = this.#lanes.get(key);
    if (lane !== undefined) this.#blocked.set(key, lane);
    this.wake();
  }
}
