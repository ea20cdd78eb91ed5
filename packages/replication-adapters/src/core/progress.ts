/** Tracks how far each replica is, as its primary knows it, and which writes are safe. */
import { electionQuorum, type Quorums } from './election.js';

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

/** The view of one primary in one epoch. Times are on its monotonic clock. */
export class Progress {
  readonly #members = new Map<string, MemberProgress>();
  #commit: number;

  /**
   * `begin` is the mark of the epoch. Entries before it count as committed only together with it: a primary that does
   * not know an old entry may still replace copies of it (D. Ongaro, 2014, 3.6.2).
   */
  constructor(
    others: readonly string[],
    private readonly quorums: Quorums,
    private readonly begin: number,
    commit: number,
    nowMs: number,
  ) {
    this.#commit = commit;
    for (const id of others)
      this.#members.set(id, { stored: 0, complete: false, heardAtMs: -Infinity, caughtUpAtMs: nowMs });
  }

  /** Everything up to here is on the primary and on `copies` replicas: no fail-over takes it back. */
  get commit(): number {
    return this.#commit;
  }

  /** Every member has everything up to here, and will not ask for it again. */
  get everywhere(): number {
    return Math.min(
      this.#commit,
      ...[...this.#members.values()].map((one) => (one.complete ? one.stored : 0)),
    );
  }

  /** The sum of the places that the replicas have reached. It changes whenever one makes progress. */
  get copied(): number {
    return [...this.#members.values()].reduce((sum, { stored }) => sum + stored, 0);
  }

  /** Whether the replicas could not choose a primary among themselves, because one that was heard since `sinceMs` is being filled. */
  needsFilling(sinceMs: number): boolean {
    const members = [...this.#members.values()];
    const isFilling = members.some(({ complete, heardAtMs }) => !complete && heardAtMs >= sinceMs);
    return isFilling && members.filter(({ complete }) => complete).length < electionQuorum(this.quorums);
  }

  /** Notes that `member` has stored everything up to `seq`. Returns whether `commit` rose. */
  acknowledge(member: string, seq: number, complete: boolean, last: number, nowMs: number): boolean {
    const one = this.#members.get(member);
    if (one === undefined) return false;
    one.stored = seq;
    one.complete = complete;
    one.heardAtMs = nowMs;
    if (seq >= last) one.caughtUpAtMs = nowMs;
    return this.advance(last);
  }

  /** Notes that the primary itself has stored everything up to `last`. Returns whether `commit` rose. */
  advance(last: number): boolean {
    const stored = [...this.#members.values()]
      .map((one) => (one.complete ? one.stored : 0))
      .sort((a, b) => b - a);
    const { copies } = this.quorums;
    const safe = copies === 0 ? last : Math.min(last, stored[copies - 1] ?? 0);
    if (safe < this.begin || safe <= this.#commit) return false;
    this.#commit = safe;
    return true;
  }

  /** How many members were heard from since `sinceMs`, the primary included. */
  heardSince(sinceMs: number): number {
    return 1 + [...this.#members.values()].filter(({ heardAtMs }) => heardAtMs >= sinceMs).length;
  }

  lag(last: number, nowMs: number): Record<string, Lag> {
    return Object.fromEntries(
      [...this.#members].map(([id, { stored, caughtUpAtMs }]) => [
        id,
        { entries: Math.max(0, last - stored), ms: stored >= last ? 0 : Math.round(nowMs - caughtUpAtMs) },
      ]),
    );
  }
}
