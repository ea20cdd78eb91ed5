import type { Entry, Index } from '@quorate/durable-log';
import type { Runtime } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';

/** The memory that an entry takes besides its command. */
export const ENTRY_OVERHEAD_BYTES = 128;

/** The peers as a node knows them from their greetings. */
interface KnownPeers {
  isConnected(peer: NodeId): boolean;
  /** The index up to which the peer has applied and stored the log. */
  commitOf(peer: NodeId): Index;
}

interface Hold {
  readonly index: Index;
  /** The hold ends when the log has grown past this many bytes. */
  untilBytes: number;
  /** By the monotonic clock; infinite while the snapshot is on its way. */
  untilMs: number;
}

/**
 * Keeps the entries that a peer will need after the snapshot that it is being sent. Without them, a peer would never
 * catch up if the log is compacted faster than a snapshot travels: each snapshot would be too old when it arrives.
 *
 * The log may grow by `spareBytes`, and by as many bytes as the peer has got of the snapshot. So a state of any size arrives in time if
 * it travels faster than the log grows, and a transfer that stalls keeps little. After the transfer the peer restores the snapshot
 * and fetches the entries. They are kept until it has them, or has been unreachable for `graceMs`.
 */
export class Retention {
  readonly #holds = new Map<NodeId, Hold>();
  #bytes = 0;

  constructor(
    private readonly runtime: Runtime,
    private readonly spareBytes: number,
    private readonly graceMs: number,
    private readonly peers: KnownPeers,
  ) {}

  /** Counts entries that were applied, and so made the log longer. */
  grow(entries: readonly Entry[]): void {
    for (const { data } of entries) this.#bytes += data.length + ENTRY_OVERHEAD_BYTES;
  }

  /** A snapshot of `index` is on its way to a peer. */
  hold(peer: NodeId, index: Index): void {
    this.#holds.set(peer, {
      index,
      untilBytes: this.#bytes + this.spareBytes,
      untilMs: Number.POSITIVE_INFINITY,
    });
  }

  /** So many more bytes of its snapshot have left for the peer. */
  sent(peer: NodeId, bytes: number): void {
    const hold = this.#holds.get(peer);
    if (hold !== undefined) hold.untilBytes += bytes;
  }

  /** The transfer is over. */
  release(peer: NodeId, sent: boolean): void {
    const hold = this.#holds.get(peer);
    if (hold !== undefined && sent) hold.untilMs = this.runtime.monotonic() + this.graceMs;
    else this.#holds.delete(peer);
  }

  /** Renews the time of the peers that are connected. */
  tick(): void {
    for (const [peer, hold] of this.#holds)
      if (this.peers.isConnected(peer))
        hold.untilMs = Math.max(hold.untilMs, this.runtime.monotonic() + this.graceMs);
  }

  /** The index up to which the log may be compacted, at most `to`. */
  limit(to: Index): Index {
    let limit = to;
    for (const [peer, { index, untilBytes, untilMs }] of this.#holds) {
      const reached = this.peers.commitOf(peer);
      const hasCaughtUp = reached >= Math.max(index, to);
      if (hasCaughtUp || this.runtime.monotonic() > untilMs || this.#bytes > untilBytes)
        this.#holds.delete(peer);
      else limit = Math.min(limit, Math.max(index, reached));
    }
    return limit;
  }
}
