import type { Deliverable } from './delivery.js';

/** The messages of one call of the publisher. */
type Call<M> = readonly M[];

interface Waiting<M> {
  readonly call: Call<M>;
  readonly sinceMs: number;
}

interface Lane<M> {
  fresh: Waiting<M>[];
  /** Calls for keys that failed before. */
  retried: Waiting<M>[];
}

/** Calls that wait for a slot, in one lane for each name, such as a topic. */
export class Lanes<M extends Deliverable> {
  /** No lane is empty. */
  readonly #lanes = new Map<string, Lane<M>>();

  get isEmpty(): boolean {
    return this.#lanes.size === 0;
  }

  names(): string[] {
    return [...this.#lanes.keys()];
  }

  /** The first message of the next call in each lane. */
  firsts(): M[] {
    return [...this.#lanes.values()].flatMap(({ fresh, retried }) => (fresh[0] ?? retried[0])?.call[0] ?? []);
  }

  add(name: string, call: Call<M>, nowMs: number): void {
    const lane = this.#lanes.get(name) ?? { fresh: [], retried: [] };
    this.#lanes.set(name, lane);
    (isRetried(call) ? lane.retried : lane.fresh).push({ call, sinceMs: nowMs });
  }

  /** The number of calls in a lane whose keys have not failed. */
  fresh(name: string): number {
    return this.#lanes.get(name)?.fresh.length ?? 0;
  }

  /** The number of calls in a lane whose keys failed before. */
  retries(name: string): number {
    return this.#lanes.get(name)?.retried.length ?? 0;
  }

  /** The time since which a lane has had `count` or more calls waiting; infinite if it has fewer. */
  filledSinceMs(name: string, count: number): number {
    const { fresh = [], retried = [] } = this.#lanes.get(name) ?? {};
    const times = [...fresh.slice(0, count), ...retried.slice(0, count)].map(({ sinceMs }) => sinceMs);
    return times.sort((a, b) => a - b)[count - 1] ?? Number.POSITIVE_INFINITY;
  }

  /** Removes and returns the next call of a lane: a retried one if that is allowed, else a fresh one. */
  take(name: string, mayRetry: boolean): Call<M> | undefined {
    const lane = this.#lanes.get(name);
    if (lane === undefined) return undefined;
    const next = (mayRetry ? lane.retried.shift() : undefined) ?? lane.fresh.shift();
    this.#dropIfEmpty(name, lane);
    return next?.call;
  }

  /** Removes and returns the messages that match. */
  remove(matches: (message: M) => boolean): M[] {
    const removed: M[] = [];
    const keep = ({ call, sinceMs }: Waiting<M>): Waiting<M>[] => {
      removed.push(...call.filter(matches));
      const kept = call.filter((message) => !matches(message));
      return kept.length > 0 ? [{ call: kept, sinceMs }] : [];
    };
    for (const [name, lane] of this.#lanes) {
      lane.fresh = lane.fresh.flatMap(keep);
      lane.retried = lane.retried.flatMap(keep);
      this.#dropIfEmpty(name, lane);
    }
    return removed;
  }

  #dropIfEmpty(name: string, { fresh, retried }: Lane<M>): void {
    if (fresh.length + retried.length === 0) this.#lanes.delete(name);
  }
}

/** Whether the key of a call failed before. */
export function isRetried(call: readonly { readonly attempts: number }[]): boolean {
  return (call[0]?.attempts ?? 0) > 0;
}
