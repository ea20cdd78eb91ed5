// Judges limits from the calls of steps alone, each time that one begins. It knows nothing of slots, claims or leases.

/** The limits that the user has written down for one definition. */
export interface Promised {
  readonly local: number | undefined;
  readonly total: number | undefined;
  readonly perKey: number | undefined;
}

/** A call of a step. Each saga has one step, so two calls of a saga are two pieces of work. */
export interface Call {
  readonly process: number;
  readonly definition: string;
  readonly id: string;
  readonly key: string;
}

interface Process {
  readonly concurrency: number | undefined;
  /** The numbers that each definition was given at run time, the latest last. */
  readonly resized: Map<string, readonly number[]>;
  isClosing: boolean;
}

export class LimitOracle {
  readonly violations: string[] = [];
  readonly #promised: ReadonlyMap<string, Promised>;
  readonly #processes: Process[] = [];
  readonly #running = new Set<Call>();
  #isResizing = false;

  constructor(promised: ReadonlyMap<string, Promised>) {
    this.#promised = promised;
  }

  /** Returns the number of the new process. */
  started(concurrency: number | undefined): number {
    return this.#processes.push({ concurrency, resized: new Map(), isClosing: false }) - 1;
  }

  resized(process: number, definition: string, size: number): void {
    const { resized } = this.#process(process);
    resized.set(definition, [...(resized.get(definition) ?? []), size]);
    this.#isResizing = true;
  }

  /** The claims that were in flight at the last resize have begun. */
  settled(): void {
    this.#isResizing = false;
  }

  stoppedIntake(process: number): void {
    this.#process(process).isClosing = true;
  }

  /** The calls of a process end with it. */
  exited(process: number): void {
    for (const call of this.#running) if (call.process === process) this.#running.delete(call);
  }

  /** `isFirst` says that it is the saga's first call in this process. Returns the function that ends the call. */
  began(call: Call, isFirst: boolean): () => void {
    const { concurrency, resized, isClosing } = this.#process(call.process);
    const { local, total, perKey } = this.#promised.get(call.definition) ?? {};
    this.#running.add(call);
    const check = (what: string, limit: number | undefined, ...same: (keyof Call)[]): void => {
      const count = [...this.#running].filter((one) =>
        same.every((field) => one[field] === call[field]),
      ).length;
      if (count > (limit ?? Infinity))
        this.violations.push(
          `${String(count)} calls under ${what} of ${String(limit)}: ${JSON.stringify(call)}`,
        );
    };
    const sizes = [local ?? concurrency ?? 64, ...(resized.get(call.definition) ?? [])];
    // A saga that was claimed before the number was lowered goes on, also with its next attempt.
    check(
      'a localConcurrency',
      isFirst && !this.#isResizing ? sizes.at(-1) : Math.max(...sizes),
      'process',
      'definition',
    );
    check('a concurrency', concurrency, 'process');
    check('a shared total', total, 'definition');
    check('a limit for each key', perKey, 'definition', 'key');
    if (isClosing && isFirst) this.violations.push(`a closing process began ${JSON.stringify(call)}`);
    return () => this.#running.delete(call);
  }

  #process(number: number): Process {
    const found = this.#processes[number];
    if (found === undefined) throw new Error(`process ${String(number)} was never started`);
    return found;
  }
}
