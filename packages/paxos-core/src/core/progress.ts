import type { Index } from '@quorate/durable-log';
import { InflightWindow } from '@quorate/replicated-log/core';

/**
 * Tracks how a leader sends entries to one member.
 *
 * ```
 *              says where its log stands              its next entry is compacted
 *   unknown ───────────────────────────▶ following ───────────────────────────────▶ snapshot
 *      ▲                                                                               │
 *      └───────────────────────────────────────────────────────────────────────────────┘
 * ```
 *
 * A member in `unknown` gets no entries: its answer to an empty message says which ones it needs. `following` assumes
 * that every message arrives and keeps a window of them under way. Invariants: `match < next`; the member durably holds
 * everything that the leader has up to `match`.
 */
export class PaxosProgress {
  state: 'unknown' | 'following' | 'snapshot' = 'unknown';
  match: Index = 0;
  next: Index;
  /** The tick at which the member was last heard from. */
  heard: number;
  /** The tick at which its session last ended. */
  lostAt = Number.NEGATIVE_INFINITY;
  priority = 0;
  /** The latest round of heartbeats that the member has answered. */
  round = 0;
  /** The commit index that the member was last told. */
  toldCommit: Index = 0;
  /** Whether to send a message even without new entries: one may have been lost, and the answer will show it. */
  due = true;
  /**
   * The round of heartbeats in which `next` was last moved back. At most once per round, because one gap causes many
   * answers.
   */
  repaired = -1;
  readonly inflight: InflightWindow;

  constructor(next: Index, heard: number, maxMessages: number, maxBytes: number) {
    this.next = next;
    this.heard = heard;
    this.inflight = new InflightWindow(maxMessages, maxBytes);
  }

  /** The logs are the same up to `common`, and later entries that were sent are lost. */
  follow(common: Index): void {
    this.state = 'following';
    this.next = Math.max(common, this.match) + 1;
    this.due = true;
    this.inflight.clear();
  }

  awaitSnapshot(): void {
    this.state = 'snapshot';
    this.inflight.clear();
  }

  /** The member has to report again where its log stands. */
  forget(): void {
    this.state = 'unknown';
    this.due = true;
    this.inflight.clear();
  }

  /** The member holds everything up to `index`. Returns whether that is news. */
  accept(index: Index): boolean {
    this.inflight.freeUpTo(index);
    if (index <= this.match) return false;
    this.match = index;
    if (this.next <= index) this.next = index + 1;
    return true;
  }
}
