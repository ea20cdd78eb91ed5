/**
 * The limits for which keys are parked, such as one for each tenant, in the order of their turns. The messages of a line are in the
 * database. Memory holds only the priority of the first one, and the time at which the limit may have a slot again.
 */
export class LimitLines {
  /** For each priority, the highest first: the times by the ids of the limits. */
  readonly #byPriority = new Map([1, 0, -1].map((priority) => [priority, new Map<string, number>()]));

  get isEmpty(): boolean {
    return this.#byPriority.values().every(({ size }) => size === 0);
  }

  /** Undefined for a limit without a line. */
  dueAt(id: string): number | undefined {
    return this.#find(id)?.times.get(id);
  }

  /** Notes that a message of this priority is in a line. A new line is due, and comes last. */
  join(id: string, priority: number): void {
    if (priority > (this.#find(id)?.priority ?? -Infinity)) this.setPriority(id, priority);
  }

  setPriority(id: string, priority: number): void {
    if (priority === this.#find(id)?.priority) return;
    const dueAt = this.dueAt(id) ?? 0;
    this.delete(id);
    this.#byPriority.get(priority)?.set(id, dueAt);
  }

  /** The line keeps its place. */
  setDueAt(id: string, dueAt: number): void {
    this.#find(id)?.times.set(id, dueAt);
  }

  /** Sends a line that has had its turn to the end. */
  rotate(id: string): void {
    const [times, dueAt = 0] = [this.#find(id)?.times, this.dueAt(id)];
    times?.delete(id);
    times?.set(id, dueAt);
  }

  delete(id: string): void {
    this.#find(id)?.times.delete(id);
  }

  clear(): void {
    for (const times of this.#byPriority.values()) times.clear();
  }

  /** The next lines that are due, all of the highest priority that has any. */
  due(now: number, most: number): string[] {
    const due: string[] = [];
    for (const times of this.#byPriority.values()) {
      for (const [id, dueAt] of times) if (dueAt <= now && due.push(id) === most) break;
      if (due.length > 0) break;
    }
    return due;
  }

  /** The first time after `after` at which a line is due. */
  nextAt(after: number): number {
    let nextAt = Infinity;
    for (const times of this.#byPriority.values())
      for (const dueAt of times.values()) if (dueAt > after && dueAt < nextAt) nextAt = dueAt;
    return nextAt;
  }

  #find(id: string): { readonly priority: number; readonly times: Map<string, number> } | undefined {
    for (const [priority, times] of this.#byPriority) if (times.has(id)) return { priority, times };
    return undefined;
  }
}
