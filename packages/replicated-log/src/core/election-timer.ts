import type { SeededRandom } from '@quorate/runtime';

/**
 * Counts the ticks since a node last had reason to trust its leader, and says when to stand for election. Each wait is
 * random, between `electionTicks` and twice as long, so that two nodes seldom campaign at the same moment.
 */
export class ElectionTimer {
  /** Ticks since the last {@link ElectionTimer.restart}. */
  elapsed = 0;
  /** The length of the current wait in ticks. */
  timeout: number;

  /** `random` has a seed that only this node uses. */
  constructor(
    private readonly electionTicks: number,
    private readonly random: SeededRandom,
  ) {
    this.timeout = this.draw();
  }

  get expired(): boolean {
    return this.elapsed >= this.timeout;
  }

  tick(): void {
    this.elapsed++;
  }

  /** Restarts the wait with the same length, because the leader was heard. */
  restart(): void {
    this.elapsed = 0;
  }

  /** Begins a wait of a new length: an election begins, or its outcome is known. */
  redraw(): void {
    this.elapsed = 0;
    this.timeout = this.draw();
  }

  private draw(): number {
    return this.electionTicks + Math.floor(this.random.next() * this.electionTicks);
  }
}
