/** What was written and what the handlers did. The records of a key are numbered from 1, and aborted ones have the number 0. */
export class Ledger {
  readonly findings: string[] = [];
  readonly #written = new Map<string, number>();
  readonly #handled = new Map<string, number[]>();
  readonly #running = new Set<string>();
  /** The records that retention may have taken, by `partition:offset`. */
  readonly #doomed = new Map<string, string>();
  readonly #reported = new Set<string>();
  /** For each partition, the ranges of offsets that were deleted while the group had not finished them. */
  readonly #deleted: { partition: number; from: number; to: number }[] = [];

  next(key: string): [key: string, n: number] {
    const n = (this.#written.get(key) ?? 0) + 1;
    this.#written.set(key, n);
    return [key, n];
  }

  async handle(key: string, n: number, work: () => Promise<unknown>): Promise<void> {
    if (this.#running.has(key)) this.findings.push(`${key} ran twice at once, at ${n}`);
    this.#running.add(key);
    await work();
    this.#running.delete(key);
    this.#handled.set(key, [...(this.#handled.get(key) ?? []), n]);
  }

  doom(place: string, [key, n]: readonly [string, number]): void {
    this.#doomed.set(`${key}=${n}`, place);
  }

  deleted(partition: number, from: number, to: number): void {
    this.#deleted.push({ partition, from, to });
  }

  /** Takes the text of a `MESSAGES_LOST`. */
  reported(text: string): void {
    const [from = -1, last = -1, partition] =
      /offsets (\d+) to (\d+) of partition (\d+)/.exec(text)?.slice(1).map(Number) ?? [];
    if (!this.#deleted.some((one) => one.partition === partition && one.from <= from && last < one.to))
      this.findings.push(`a false report: ${text}`);
    for (let offset = from; offset <= last; offset++) this.#reported.add(`${partition}:${offset}`);
  }

  /** Each record was handled or reported as lost, first copies came in order, and each key ended at its newest record. */
  audit(): { findings: string[]; records: number; lost: number } {
    const findings = [...this.findings];
    let [records, lost] = [0, 0];
    for (const [key, count] of this.#written) {
      const all = this.#handled.get(key) ?? [];
      const firsts = [...new Set(all)];
      const isExcused = (n: number): boolean =>
        !firsts.includes(n) && this.#reported.has(this.#doomed.get(`${key}=${n}`) ?? '');
      const owed = Array.from({ length: count }, (_, at) => at + 1).filter((n) => !isExcused(n));
      if (firsts.join() !== owed.join())
        findings.push(`${key} came as ${firsts.join()}, and not as ${owed.join()}`);
      else if (all.at(-1) !== owed.at(-1)) findings.push(`${key} ended at ${all.at(-1)} of ${count}`);
      records += count;
      lost += count - owed.length;
    }
    return { findings, records, lost };
  }
}
