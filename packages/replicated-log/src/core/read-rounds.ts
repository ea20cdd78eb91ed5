import type { Index } from '@quorate/durable-log';
import type { NodeId } from '@quorate/transport';
import type { ReadId } from '../contract.js';

/** A read barrier that waits at the leader. */
export interface Barrier {
  readonly id: ReadId;
  /** The node that asked; undefined for the leader itself. */
  readonly origin: NodeId | undefined;
}

/** A read that is linearizable once `index` is applied. */
export interface ConfirmedBarrier extends Barrier {
  readonly index: Index;
}

interface Round {
  readonly number: number;
  readonly index: Index;
  readonly barriers: readonly Barrier[];
}

/** The options of a core that decide how long a lease lasts. */
interface LeaseOptions {
  readonly leaseDriftBound?: number | undefined;
  readonly electionTicks: number;
}

/**
 * Linearizable reads without writing to the log (ReadIndex: D. Ongaro, dissertation, section 6.4). The leader notes its
 * commit index, asks a quorum whether it still leads, and answers with the noted index:
 *
 * ```
 *   add ──▶ waiting ──begin──▶ round n ──confirm(n)──▶ answered
 * ```
 *
 * All barriers that arrive between two rounds share the next one. Rounds are numbered within one leadership. A lease
 * starts when the newest confirmed round began.
 */
export class ReadRounds {
  /** The number of the latest round. */
  latest = 0;
  private queued: Barrier[] = [];
  /** Rounds with barriers that no quorum has answered, oldest first. */
  private rounds: Round[] = [];
  /** The tick at which each round began, from the newest confirmed one on. */
  private begun: { readonly number: number; readonly tick: number }[] = [];
  /** Barriers that this node asked its leader for, with the tick at which it did, oldest first. */
  private readonly asked = new Map<ReadId, number>();
  private count = 0;

  /** How many barriers wait here or at the leader. */
  get size(): number {
    return this.count + this.asked.size;
  }

  /** Whether a barrier waits for a round to begin. */
  get waiting(): boolean {
    return this.queued.length > 0;
  }

  add(barrier: Barrier): void {
    this.queued.push(barrier);
    this.count++;
  }

  /**
   * Begins a round at this tick and returns its number. The barriers that wait join it, unless `commit` is undefined
   * because the leader does not know yet what earlier leaders committed.
   */
  begin(tick: number, commit: Index | undefined): number {
    const number = ++this.latest;
    this.begun.push({ number, tick });
    if (commit !== undefined && this.queued.length > 0) {
      this.rounds.push({ number, index: commit, barriers: this.queued });
      this.queued = [];
    }
    return number;
  }

  /** A quorum has answered every round up to `number`: returns the barriers that this confirms. */
  confirm(number: number): ConfirmedBarrier[] {
    const confirmed: ConfirmedBarrier[] = [];
    let round = this.rounds[0];
    for (; round !== undefined && round.number <= number; round = this.rounds[0]) {
      this.rounds.shift();
      this.count -= round.barriers.length;
      for (const barrier of round.barriers) confirmed.push({ ...barrier, index: round.index });
    }
    let stale = 0;
    while ((this.begun[stale + 1]?.number ?? Number.POSITIVE_INFINITY) <= number) stale++;
    if (stale > 0) this.begun.splice(0, stale);
    return confirmed;
  }

  /**
   * Whether the leader may answer reads at `tick` without asking anybody (dissertation, section 6.4.1). `confirmed` is
   * the latest round that a quorum has answered.
   *
   * After answering a round, members stay with this leader for `electionTicks` of their own clock. That time starts no
   * earlier than the round was sent. Ticks are whole, and a tick may be late by almost its length: the first may come
   * right after the answer, and the second less than a tick later. So two of them do not count. The rest, divided by the
   * drift bound, is how long no other node can lead, by this node's clock. Its ticks are whole too: the round may have
   * begun just after one, and this call may come just before the next.
   */
  holdsLease(confirmed: number, tick: number, { leaseDriftBound, electionTicks }: LeaseOptions): boolean {
    const [round] = this.begun;
    if (leaseDriftBound === undefined || round === undefined || round.number > confirmed) return false;
    return (tick - round.tick + 1) * leaseDriftBound < electionTicks - 2;
  }

  /** Time has passed without ticks: earlier rounds can no longer support a lease. */
  forgetTime(): void {
    this.begun = [];
  }

  /** Remembers a barrier that this node requested from the leader. */
  ask(id: ReadId, tick: number): void {
    this.asked.set(id, tick);
  }

  /** The leader has answered. Returns false if nothing was asked, or if it was answered already. */
  answered(id: ReadId): boolean {
    return this.asked.delete(id);
  }

  /** Removes and returns the barriers that were requested from the leader before `tick`. */
  expire(tick: number): ReadId[] {
    const expired: ReadId[] = [];
    for (const [id, since] of this.asked) {
      if (since >= tick) break;
      this.asked.delete(id);
      expired.push(id);
    }
    return expired;
  }

  /** Leadership changed, so no answer will come: returns the barriers of this node, which may be requested again. */
  clear(): ReadId[] {
    const own = [...this.rounds.flatMap(({ barriers }) => barriers), ...this.queued]
      .filter(({ origin }) => origin === undefined)
      .map(({ id }) => id);
    const ids = [...own, ...this.asked.keys()];
    this.asked.clear();
    this.rounds = [];
    this.queued = [];
    this.begun = [];
    this.latest = 0;
    this.count = 0;
    return ids;
  }
}
