import type { ReplicaLog } from '../log/replica-log.js';
import type { Group } from './group.js';

/**
 * Finds out whether a replica's own store keeps it from pulling. A primary hears its replicas by their pulls, so it would
 * take them for gone and step down, although nobody could take over without these stores.
 */
export class StoreStall {
  /** When the last pull was sent. */
  #pulledMs: number;
  #isStoring = false;
  #isProbing = false;

  constructor(
    private readonly group: Pick<Group, 'runtime' | 'heartbeatMs'>,
    private readonly log: ReplicaLog,
  ) {
    this.#pulledMs = group.runtime.monotonic();
  }

  /** A pull goes out. */
  pulling(): void {
    this.#pulledMs = this.group.runtime.monotonic();
    this.#isStoring = false;
  }

  /** The replica begins or ends its work on the answer of a pull. */
  storing(isStoring: boolean): void {
    this.#isStoring = isStoring;
  }

  /**
   * Whether the next pull is overdue, and this node's store is slow. Ask at each heartbeat.
   *
   * A pull that has no answer waits for the primary's store. That one is only excused if the store here is silent too, as when
   * they share a server: otherwise a fail-over helps.
   */
  isStalled(): boolean {
    const { runtime, heartbeatMs } = this.group;
    if (runtime.monotonic() - this.#pulledMs < 2 * heartbeatMs) return false;
    if (this.#isStoring || this.#isProbing) return true;
    this.#isProbing = true;
    // The supervisor makes the same check, and reports its failures.
    const end = (): void => void (this.#isProbing = false);
    this.log.check().then(end, end);
    return false;
  }
}
