/** Tracks how far each replica is, as its primary knows it, and which writes are safe. */
import { electionQuorum, type VotingSet } from './election.js';

interface MemberProgress {
  /** The replica has stored everything up to here. */
  stored: number;
  /** Whether it has the complete log up to there. */
  complete: boolean;
  heardAtMs: number;
  /** When it last had everything. */
  caughtUpAtMs: number;
}

/** A replica's distance to its primary. */
export interface Lag {
  readonly entries: number;
  /** How long it has been behind, in milliseconds. */
  readonly ms: number;
}

/** The members of a group, which may be others at each call. */
interface Members {
  readonly self: string;
  readonly others: readonly string[];
  readonly sets: readonly VotingSet[];
}

/** The view of one primary in one epoch. Times are on its monotonic clock. */
export class ReplicaProgress {
  readonly #members = new Map<string, MemberProgress>();
  #commit: number;

  /**
   * `begin` is the mark of the epoch. Entries before it count as committed only together with it: a primary that does
   * not know an old entry may still replace copies of it (D. Ongaro, 2014, 3.6.2).
   */
  constructor(
    private readonly group: Members,
    private readonly begin: number,
    commit: number,
    private readonly beganMs: number,
  ) {
    this.#commit = commit;
  }

  /** Everything up to here is on the primary and on `copies` replicas: no fail-over takes it back. */
  get commit(): number {
    return this.#commit;
  }

  /** Every member has everything up to here, and will not ask for it again. */
  get everywhere(): number {
    return Math.min(this.#commit, ...this.group.others.map((id) => this.#safeAt(id)));
  }

  /** The sum of the places that the replicas have reached. It changes whenever one makes progress. */
  get copied(): number {
    return this.group.others.reduce((sum, id) => sum + this.#of(id).stored, 0);
  }

  /** Whether the replicas could not choose a primary among themselves, because one that was heard since `sinceMs` is being filled. */
  needsFilling(sinceMs: number): boolean {
    return this.group.sets.some((set) => {
      const members = set.nodes.filter((id) => id !== this.group.self).map((id) => this.#of(id));
      const isFilling = members.some(({ complete, heardAtMs }) => !complete && heardAtMs >= sinceMs);
      return isFilling && members.filter(({ complete }) => complete).length < electionQuorum(set);
    });
  }

  /** Notes that `member` has stored everything up to `seq`. Returns whether `commit` rose. */
  acknowledge(member: string, seq: number, complete: boolean, last: number, nowMs: number): boolean {
    if (!this.group.others.includes(member)) return false;
    const one = this.#of(member);
    one.stored = seq;
    one.complete = complete;
    one.heardAtMs = nowMs;
    if (seq >= last) one.caughtUpAtMs = nowMs;
    return this.advance(last);
  }

  /** Notes a sign of life of a member that has nothing to acknowledge. */
  hear(member: string, nowMs: number): void {
    this.#of(member).heardAtMs = nowMs;
  }

  /** Notes that the primary itself has stored everything up to `last`. Returns whether `commit` rose. */
  advance(last: number): boolean {
    let safe = last;
    for (const { nodes, copies } of this.group.sets) {
      const stored = nodes.map((id) => (id === this.group.self ? last : this.#safeAt(id)));
      safe = Math.min(safe, stored.sort((a, b) => b - a)[copies] ?? 0);
    }
    if (safe < this.begin || safe <= this.#commit) return false;
    this.#commit = safe;
    return true;
  }

  /** Whether a majority of the members was heard from since `sinceMs`, the primary included. */
  hearsMajority(sinceMs: number): boolean {
    const isHeard = (id: string): boolean => id === this.group.self || this.#of(id).heardAtMs >= sinceMs;
    return this.group.sets.every(({ nodes }) => nodes.filter(isHeard).length > nodes.length / 2);
  }

  lag(last: number, nowMs: number): Record<string, Lag> {
    return Object.fromEntries(
      this.group.others.map((id) => {
        const { stored, caughtUpAtMs } = this.#of(id);
        return [
          id,
          { entries: Math.max(0, last - stored), ms: stored >= last ? 0 : Math.round(nowMs - caughtUpAtMs) },
        ];
      }),
    );
  }

  #safeAt(member: string): number {
    const { complete, stored } = this.#of(member);
    return complete ? stored : 0;
  }

  #of(member: string): MemberProgress {
    let one = this.#members.get(member);
    if (one === undefined) {
      one = { stored: 0, complete: false, heardAtMs: -Infinity, caughtUpAtMs: this.beganMs };
      this.#members.set(member, one);
    }
    return one;
  }
}
