/** The time that a suspect has to refute its death. */

/** Gossip counts time in ticks. */
export const TICKS_PER_PERIOD = 10;
/** With this many accusers a suspicion is as short as it gets. */
const ENOUGH_ACCUSERS = 4;

/** A node's suspicion of one incarnation of a member. */
export class Suspicion {
  /** Whether another node has already declared the member dead. */
  hasVerdict = false;
  readonly #since: number;
  readonly #accusers: Set<string>;

  constructor(now: number, accuser: string) {
    this.#since = now;
    this.#accusers = new Set([accuser]);
  }

  /** Counts one more accuser. Returns whether that shortens the suspicion. */
  accuse(accuser: string): boolean {
    if (this.#accusers.size >= ENOUGH_ACCUSERS || this.#accusers.has(accuser)) return false;
    this.#accusers.add(accuser);
    return true;
  }

  /** Whether the suspect's time is up, in a group of `size` members. */
  isOver(now: number, size: number): boolean {
    return now - this.#since >= this.#graceTicks(size);
  }

  /** The more nodes accuse a suspect, the less time it has (Lifeguard, section IV-B). */
  #graceTicks(size: number): number {
    const least = 4 * Math.max(1, Math.log10(size)) * TICKS_PER_PERIOD;
    // A verdict takes at least `least`, and the suspicion reaches everybody in less than half of that. So a real death is not delayed.
    if (this.hasVerdict) return least / 2;
    // Two nodes have nobody else to ask.
    const enough = Math.min(ENOUGH_ACCUSERS, size - 1);
    if (enough <= 1) return least;
    const share = Math.min(1, Math.log(this.#accusers.size) / Math.log(enough));
    return least * (6 - 5 * share);
  }
}
