/** A ping on behalf of another node: that node's address, the id of its probe, and the tick at which it gets a `nack`. */
interface Errand {
  readonly to: string;
  readonly id: number;
  readonly until: number;
}

/** The pings that this node has sent for others, by their own ids. */
export class Errands {
  readonly #errands = new Map<number, Errand>();

  add(ping: number, errand: Errand): void {
    this.#errands.set(ping, errand);
  }

  /** Removes and returns the errand of a ping that was answered. */
  take(ping: number): Errand | undefined {
    const errand = this.#errands.get(ping);
    this.#errands.delete(ping);
    return errand;
  }

  /** Removes and returns the errands whose time is up. */
  expire(now: number): Errand[] {
    const due = [...this.#errands].filter(([, { until }]) => now >= until);
    for (const [ping] of due) this.#errands.delete(ping);
    return due.map(([, errand]) => errand);
  }
}
