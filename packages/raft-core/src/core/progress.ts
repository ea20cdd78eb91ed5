import type { Index } from '@quorate/durable-log';
import { InflightWindow } from '@quorate/replicated-log/core';

/**
 * The state of one peer's log as the leader knows it, and how the leader sends entries to it.
 *
 * ```
 *            accepted                        its next entry is compacted
 *   probe ─────────────▶ replicate          probe, replicate ───────────▶ snapshot
 *     ▲                      │                                               │
 *     └──────────────────────┘                 finished, failed, or caught up│
 *       rejected, unreachable          probe ◀───────────────────────────────┘
 * ```
 *
 * `probe` sends one message and waits for its answer, because the point up to which the logs agree is a guess.
 * `replicate` assumes that every message arrives, and keeps a window of them in flight (dissertation, section 10.2.1).
 * `snapshot` sends no entries. Invariants: `match < next`; entries up to `match` are durable there.
 */
export class Progress {
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  match: Index;
  next: Index;
  /** In `probe`: a message is under way and the next one waits for its answer or the next heartbeat. */
  probing = false;
  /**
   * In `probe`: the peer has got a snapshot, and accepts nothing before it has restored that. It answers heartbeats meanwhile,
   * and each answer repeats the probe, so the probe carries no entries.
   */
  restoring = false;
  /** In `replicate`: messages may be lost without a later one to reveal it, so an empty message is due. */
  doubtful = false;
  /** The commit index that the peer was last told. */
  toldCommit: Index = 0;
  /** The tick at which the peer last answered; at first, the tick at which tracking began. */
  heardAt: number;
  /** The tick at which its session last ended. */
  lostAt = Number.NEGATIVE_INFINITY;
  /** In `snapshot`: the index that the peer will have. */
  pendingSnapshot: Index = 0;
  /** The latest heartbeat round that the peer has answered in this term. */
  round = 0;
  readonly inflight: InflightWindow;

  constructor(next: Index, heardAt: number, maxMessages: number, maxBytes: number) {
    this.match = 0;
    this.next = next;
    this.heardAt = heardAt;
    this.inflight = new InflightWindow(maxMessages, maxBytes);
  }

  becomeProbe(): void {
    // Entries that a snapshot covers need not be sent again.
    this.next = this.state === 'snapshot' ? Math.max(this.match, this.pendingSnapshot) + 1 : this.match + 1;
    this.state = 'probe';
    this.probing = false;
    this.pendingSnapshot = 0;
    this.inflight.clear();
  }

  becomeReplicate(): void {
    this.state = 'replicate';
    this.restoring = false;
    this.next = this.match + 1;
    this.probing = false;
    this.inflight.clear();
  }

  becomeSnapshot(index: Index): void {
    this.state = 'snapshot';
    this.pendingSnapshot = index;
    this.probing = false;
    this.inflight.clear();
  }

  /** Whether to send no entries for now. */
  get paused(): boolean {
    switch (this.state) {
      case 'probe':
        return this.probing;
      case 'replicate':
        return this.inflight.full;
      case 'snapshot':
        return true;
    }
  }

  /** The peer holds everything up to `index`. Returns whether that is news. */
  accept(index: Index): boolean {
    if (index <= this.match) return false;
    this.match = index;
    if (this.next <= index) this.next = index + 1;
    return true;
  }

  /**
   * The peer refused entries after `rejected`, and the logs may agree at `hint`. Returns false for an outdated answer.
   */
  reject(rejected: Index, hint: Index): boolean {
    // It has lost entries that it acknowledged. Sending them again would only get the same answer.
    if (rejected <= this.match) return false;
    if (this.state === 'replicate') {
      this.becomeProbe();
      return true;
    }
    if (this.state !== 'probe' || this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.probing = false;
    return true;
  }
}
