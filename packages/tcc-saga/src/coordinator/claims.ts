/** Divides a worker's free slots between definitions, so that the backlog of one cannot keep the others waiting. */
import type { FairShare } from '@quorate/runtime/internal';

/** Claims up to `limit` instances of these definitions, and returns how many. Without `retries`, only those never tried. */
export type Claim = (names: readonly string[], limit: number, retries: boolean) => Promise<number>;

/** The order in which definitions claim. */
export class FairClaims {
  readonly #slots: FairShare;
  readonly #crowd: number;
  readonly #room: (name: string) => number;
  /** Of definitions with equally many runs, these have had their turn. */
  readonly #served = new Set<string>();

  /** `room` is the number of instances of a definition that may be claimed now. */
  constructor(slots: FairShare, concurrency: number, room: (name: string) => number) {
    this.#slots = slots;
    this.#crowd = 8 * concurrency;
    this.#room = room;
  }

  /** Claims until no definition has both room and something due. Returns whether one was left out for want of room. */
  async claimDue(names: readonly string[], claim: Claim): Promise<boolean> {
    const open = new Set(names);
    // Most polls find little, and need one query. It leaves half of the room to instances that begin meanwhile.
    const half = Math.floor(Math.min(...names.map(this.#room)) / 2);
    const isOrdinary = names.length > 0 && half > 0 && !names.some((name) => this.#isCrowded(name));
    if (isOrdinary && (await claim(names, half, true)) < half) return false;
    for (;;) {
      const ready = [...open].filter((name) => this.#room(name) > 0);
      const first = this.#slots.next(ready);
      if (first === undefined) return open.size > 0;
      const group = this.#nextGroup(ready, this.#slots.running(first));
      const limit = Math.ceil(this.#room(first) / ready.length);
      const found = await claim(group, limit, !this.#isCrowded(first));
      if (found < limit) for (const name of group) open.delete(name);
    }
  }

  /** An instance of this definition was taken up. */
  served(name: string): void {
    this.#served.add(name);
  }

  /** The definitions with the fewest runs, which share one query. */
  #nextGroup(ready: readonly string[], running: number): readonly string[] {
    const equals = ready.filter((name) => this.#slots.running(name) === running);
    const waiting = equals.filter((name) => !this.#served.has(name));
    if (waiting.length > 0) return waiting;
    for (const name of equals) this.#served.delete(name);
    return equals;
  }

  /** While many instances of a definition hang, its new ones go before those that hung already. */
  #isCrowded(name: string): boolean {
    return this.#slots.running(name) >= this.#crowd;
  }
}
