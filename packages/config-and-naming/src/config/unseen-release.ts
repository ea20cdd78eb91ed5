// A program may publish, and then call `watch()` to wait for its release. That release is already in force, so this watch must begin
// before it. Every other watch begins with the values in force: one in a later turn of the event loop, and one whose caller has
// already seen the release in another way.
import type { Parsed } from './value-reader.js';

type Values = ReadonlyMap<string, Parsed>;

/** The start of a call that makes a release. */
interface CallStart {
  readonly values: Values;
  readonly turn: number;
}

/** Remembers the release that a configuration has just made, until its caller has seen it. */
export class UnseenRelease {
  #turn = 0;
  #unseen: { readonly start: CallStart; readonly resolvedIn: number } | undefined;
  /** The readers that have got these values from a watch, and have not asked for more. */
  readonly #readers = new WeakMap<Values, Set<{ readonly askedIn: number }>>();

  /** Numbers the present turn, which ends when no promise can continue without I/O or a timer. */
  markTurn(): number {
    queueMicrotask(() => process.nextTick(() => this.#turn++));
    return this.#turn;
  }

  callStarted(inForce: Values): CallStart {
    return { values: this.startOfWatch(inForce), turn: this.markTurn() };
  }

  callResolved(start: CallStart): void {
    this.#unseen = { start, resolvedIn: this.markTurn() };
  }

  /** The caller has seen the release. */
  forget(): void {
    this.#unseen = undefined;
  }

  noteGet(key: string, found: Parsed | undefined): void {
    if (this.#unseen?.resolvedIn !== this.#turn || this.#unseen.start.values.get(key)?.json !== found?.json)
      this.forget();
  }

  /** Notes that a watch yields `values`. Call the result when its reader asks for more. */
  noteYield(values: Values, askedIn: number): () => void {
    const reader = { askedIn };
    const readers = this.#readers.get(values) ?? new Set();
    this.#readers.set(values, readers.add(reader));
    return () => void readers.delete(reader);
  }

  /** The values from which a new watch counts changes. */
  startOfWatch(inForce: Values): Values {
    if (this.#unseen?.resolvedIn !== this.#turn) return inForce;
    const { values, turn } = this.#unseen.start;
    // A reader that was waiting before the call's turn is a listener in the background, not the caller.
    const wasYielded = [...(this.#readers.get(inForce) ?? [])].some(({ askedIn }) => askedIn >= turn);
    return wasYielded ? inForce : values;
  }
}
