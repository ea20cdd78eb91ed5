// Kafka acknowledges a partition up to an offset, and a subscription finishes its messages in any order. So each partition
// is committed up to its oldest unfinished message: after a crash later ones come again, and none is passed over.
//
//     reading ──recall──▶ recalled ──handlers have ended, and are committed──▶ given up ──assigned again──▶ reading
//
// A handler that outlasts a rebalance continues if its partition stays, and its message is then redelivered.
// A join without an assignment fails three sessions later. The offset passes transaction markers, so an idle
// group has no lag.
import type { Delivery } from '@quorate/brokers';
import { deferred } from '@quorate/runtime';
import type { KafkaPartition } from './client.js';

/** The progress in a partition, until an assignment lacks it. */
export class Progress {
  /** Aborts the handlers. One that outlasts a rebalance goes on if its partition comes back. */
  readonly lost = new AbortController();
  /** One promise for each message that the subscription holds. */
  readonly held = new Set<Promise<void>>();
  /** The newest copy of each record that is not finished, by its offset. */
  readonly unfinished = new Map<bigint, unknown>();
  recalled = new AbortController();
  isGivenUp = false;
  /** The client's position. */
  next: bigint | undefined;
  /** The offset of the last record that the subscription got. */
  #delivered = -1n;
  #isRewound = false;

  /** `committed` is the group's offset, if it is known. It is not committed again, because its topic may have been replaced. */
  constructor(
    readonly place: KafkaPartition,
    public committed: bigint | undefined,
  ) {}

  /** The offset at which the group has to go on. */
  get offset(): bigint | undefined {
    if (this.#isRewound) return 0n;
    const { next, unfinished } = this;
    return next && unfinished.keys().reduce((lowest, one) => (one < lowest ? one : lowest), next);
  }

  /** Notes a record, and returns its part of a delivery unless the subscription has it already. */
  add(offset: bigint, finished: () => void): Omit<Delivery, 'record'> | undefined {
    this.next = offset + 1n;
    // A client may begin again at the committed offset, also in a partition that stays. Once a finished record is repeated,
    // all later ones must follow it again, or its key would end with an old message.
    if (this.unfinished.has(offset) && offset <= this.#delivered) return undefined;
    const copy = deferred();
    this.unfinished.set(offset, copy);
    this.held.add(copy.promise);
    this.#delivered = offset;
    return {
      signal: this.lost.signal,
      recalled: this.recalled.signal,
      acknowledge: () => {
        if (this.unfinished.get(offset) === copy) this.unfinished.delete(offset);
        finished();
      },
      released: () => {
        this.held.delete(copy.promise);
        copy.resolve();
      },
    };
  }

  /** Keeps the group's offset from passing a record that no handler gets. */
  decline(offset: bigint): void {
    this.next ??= offset;
    this.unfinished.set(offset, undefined);
  }

  /** Gives up all progress, since it was made in a topic that is gone. The last commit may have reached the new one. */
  rewind(): void {
    [this.#isRewound, this.committed] = [true, undefined];
    this.recalled.abort();
  }

  restart(committed: bigint | undefined): void {
    this.unfinished.clear();
    [this.recalled, this.isGivenUp] = [new AbortController(), false];
    [this.next, this.committed] = [undefined, committed];
  }
}
