/**
 * The branches of a function as far as `s` itself can see them, for runtimes without promise hooks, such as Bun and Deno. It answers
 * the two questions of `branches.ts` with less:
 *
 * - A turn hands over one outcome, so whatever is awaited in that turn follows from that outcome.
 * - It guards the promises of `s.map` and `s.race`. Those of the user's own async functions are out of its reach.
 */

/** The code that ran after one outcome. */
interface Turn {
  /** The step whose outcome it was; undefined for the first turn. */
  readonly step: string | undefined;
  /** The turns in which that step was awaited. */
  readonly causes: readonly Turn[];
  /** Whether a step that it awaited has ended. Others that still wait may then have lost a `Promise.race`. */
  leadsOn: boolean;
}

/** The promises of `s` that somebody has awaited, or given a callback. */
const handled = new WeakSet<object>();
/** `await` and `then` both read the constructor of a promise. Unlike a subclass, this adds no callback, so steps keep their order. */
const NOTICING = /* @__PURE__ */ Object.create(Promise.prototype, {
  constructor: {
    get(this: object) {
      handled.add(this);
      return Promise;
    },
  },
}) as object;

/** See the top of this file. */
export class Lineage {
  #turn: Turn = { step: undefined, causes: [], leadsOn: false };
  #result: Turn[] = [];
  /** For each step without an outcome: the turns in which it was awaited. */
  readonly #waiting = new Map<string, Turn[]>();
  readonly #failedLosers: Turn[] = [];
  readonly #rejected = new Map<object, unknown>();

  /** A turn begins with the outcome of this step. */
  delivering(step: string): void {
    this.#turn = { step, causes: this.#waiting.get(step) ?? [], leadsOn: false };
    this.#waiting.delete(step);
    for (const cause of this.#turn.causes) cause.leadsOn = true;
  }

  /** The function waits for this step, which has no outcome yet. */
  awaited(step: string): void {
    this.#waiting.set(step, [...(this.#waiting.get(step) ?? []), this.#turn]);
  }

  /** Keeps the rejection of this promise from the process, and notes whether the function catches it. */
  guarded<T>(promise: Promise<T>): Promise<T> {
    promise.catch((error: unknown) => this.#rejected.set(promise, error));
    return Object.setPrototypeOf(promise, NOTICING) as Promise<T>;
  }

  returned(): void {
    this.#result = [this.#turn];
  }

  loserFailed(): void {
    this.#failedLosers.push(this.#turn);
  }

  uncaught(): { readonly error: unknown } | undefined {
    for (const [promise, error] of this.#rejected) if (!handled.has(promise)) return { error };
    return undefined;
  }

  stranded(): string[] {
    const waiting = [...this.#waiting.values()].flat().filter(({ leadsOn }) => !leadsOn);
    return causesApart([...waiting, ...this.#failedLosers], this.#result);
  }
}

/** Something that may stand for a step, and follows from others. */
interface Caused {
  readonly step: string | undefined;
  readonly causes: readonly Caused[];
}

/** The steps that these branches follow from, except those that the function's result follows from. */
export function causesApart(branches: readonly Caused[], result: readonly Caused[]): string[] {
  const seen = new Set<Caused>();
  const collect = (from: readonly Caused[]): string[] => {
    const steps: string[] = [];
    const left = [...from];
    for (let one = left.pop(); one !== undefined; one = left.pop()) {
      if (seen.has(one)) continue;
      seen.add(one);
      if (one.step !== undefined) steps.push(one.step);
      for (const cause of one.causes) left.push(cause);
    }
    return steps;
  };
  collect(result);
  return collect(branches);
}
