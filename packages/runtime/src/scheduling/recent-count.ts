/** Counts the events of about the last `periodMs`: the higher count of the present period and the one before it. */
export class RecentCount {
  readonly #periodMs: number;
  #sinceMs = -Infinity;
  #present = 0;
  #previous = 0;

  constructor(periodMs: number) {
    this.#periodMs = periodMs;
  }

  add(nowMs: number, count = 1): void {
    if (nowMs - this.#sinceMs >= this.#periodMs) {
      this.#previous = this.at(nowMs);
      this.#present = 0;
      this.#sinceMs = nowMs;
    }
    this.#present += count;
  }

  at(nowMs: number): number {
    const periods = (nowMs - this.#sinceMs) / this.#periodMs;
    if (periods < 1) return Math.max(this.#present, this.#previous);
    return periods < 2 ? this.#present : 0;
  }
}
