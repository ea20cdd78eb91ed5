/** The messages of one call of the publisher. */
type Call<M> = readonly M[];

interface Waiting<M> {
  readonly call: Call<M>;
  readonly sinceMs: number;
}

/** Each lane has two lines: `retried` is for keys that failed before, and `fresh` for the others. */
export type Line = 'fresh' | 'retried';

type Lane<M> = Record<Line, { calls: Waiting<M>[]; messages: number }>;

/** Calls that wait for a slot, in one lane for each name, such as a topic. */
export class Lanes<M> {
  /** No lane is empty. The one that has waited longest for its turn comes first. */
  readonly #lanes = new Map<string, Lane<M>>();

  names(): string[] {
    return [...this.#lanes.keys()];
  }

  add(name: string, line: Line, call: Call<M>, nowMs: number): void {
    const lane = this.#lanes.get(name) ?? {
      fresh: { calls: [], messages: 0 },
      retried: { calls: [], messages: 0 },
    };
    this.#lanes.set(name, lane);
    lane[line].calls.push({ call, sinceMs: nowMs });
    lane[line].messages += call.length;
  }

  calls(name: string, line: Line): number {
    return this.#lanes.get(name)?.[line].calls.length ?? 0;
  }

  messages(name: string, line: Line): number {
    return this.#lanes.get(name)?.[line].messages ?? 0;
  }

  /** The time at which the oldest call of a lane began to wait; infinite for an empty lane. */
  sinceMs(name: string): number {
    const lane = this.#lanes.get(name);
    return Math.min(lane?.fresh.calls[0]?.sinceMs ?? Infinity, lane?.retried.calls[0]?.sinceMs ?? Infinity);
  }

  /** Removes and returns the first call of a line, with those after it that `joins` accepts. Sends its lane to the end. */
  take(name: string, line: Line, joins?: (call: Call<M>, next: Call<M>) => boolean): Call<M> | undefined {
    const lane = this.#lanes.get(name);
    const [first] = lane?.[line].calls ?? [];
    if (lane === undefined || first === undefined) return undefined;
    const { calls } = lane[line];
    const call = [...first.call];
    let count = 1;
    for (let next; (next = calls[count]) !== undefined && joins?.(call, next.call) === true; count++)
      call.push(...next.call);
    calls.splice(0, count);
    lane[line].messages -= call.length;
    if (isEmpty(lane) || this.#lanes.size > 1) this.#lanes.delete(name);
    if (!isEmpty(lane)) this.#lanes.set(name, lane);
    return call;
  }

  /** Removes the last calls of a line until it has at most `most` messages, and returns their messages. */
  trim(name: string, line: Line, most: number): M[] {
    const lane = this.#lanes.get(name);
    const removed: M[] = [];
    while (lane !== undefined && lane[line].messages > most) {
      const call = lane[line].calls.pop()?.call ?? [];
      lane[line].messages -= call.length;
      removed.push(...call);
    }
    if (lane !== undefined && isEmpty(lane)) this.#lanes.delete(name);
    return removed;
  }

  /** Removes and returns the messages that match. */
  remove(matches: (message: M) => boolean): M[] {
    const removed: M[] = [];
    for (const [name, lane] of this.#lanes) {
      for (const line of [lane.fresh, lane.retried]) {
        const before = removed.length;
        line.calls = line.calls.flatMap(({ call, sinceMs }) => {
          removed.push(...call.filter(matches));
          const kept = call.filter((message) => !matches(message));
          return kept.length > 0 ? [{ call: kept, sinceMs }] : [];
        });
        line.messages -= removed.length - before;
      }
      if (isEmpty(lane)) this.#lanes.delete(name);
    }
    return removed;
  }
}

function isEmpty<M>({ fresh, retried }: Lane<M>): boolean {
  return fresh.calls.length + retried.calls.length === 0;
}
