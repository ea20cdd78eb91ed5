/*
 * Broadcasts without acknowledgement: one packet to each member, numbered by its origin. Every packet of the origin names
 * the number of its last broadcast, so a receiver notices what it missed, the last one included, and asks for it again.
 * Broadcasts of one origin are delivered in their order, none twice. Those that the origin no longer has are counted.
 *
 * An origin repeats a broadcast only for the process that it was meant for, not for one that joined or restarted since.
 */

/** How many broadcasts an origin keeps for those that missed them. */
export const KEPT = 1_024;
/** The most that are sent again at a time. */
const REPEATED = 64;
/** The most that a receiver asks of one origin at a time, over all its gaps. More would overflow the receiver's socket. */
const ASKED = 2 * REPEATED;
const TICKS_BETWEEN_QUESTIONS = 2;

/** A broadcast that is due for delivery. `missed` counts those before it that are lost. */
export interface Delivery {
  readonly from: string;
  readonly payload: Uint8Array;
  readonly missed: number;
}

/** A question to an origin: send those from one number to another again. */
export interface Question {
  readonly to: string;
  readonly from: number;
  readonly until: number;
}

interface Origin {
  /** The process of the origin; undefined until its first packet. */
  life: number | undefined;
  next: number;
  /** The last broadcast that is known to exist. */
  last: number;
  missed: number;
  readonly early: Map<number, Uint8Array>;
  askAt: number;
}

/** The receiver's side, for all origins. */
export class Inbox {
  readonly #origins = new Map<string, Origin>();
  deliveries: Delivery[] = [];
  #now = 0;

  /** A member joined after this node: none of its broadcasts may be missed. */
  introduce(name: string): void {
    if (!this.#origins.has(name)) this.#origins.set(name, newOrigin(undefined, 1));
  }

  forget(name: string): void {
    this.#origins.delete(name);
  }

  /** A packet tells how many broadcasts its sender has made. `number` and `payload`: the one that it carries. */
  hear(name: string, life: number, published: number, number?: number, payload?: Uint8Array): void {
    const origin = this.#originOf(name, life, number ?? published + 1);
    origin.last = Math.max(origin.last, published);
    if (
      number !== undefined &&
      payload !== undefined &&
      number >= origin.next &&
      number < origin.next + KEPT
    ) {
      origin.early.set(number, payload);
    }
    this.#deliver(name, origin);
  }

  /** The origin does not repeat what is before this number. `published`: its last broadcast at that time. */
  skip(name: string, before: number, published: number): void {
    const origin = this.#origins.get(name);
    if (origin === undefined || before <= origin.next) return;
    // Broadcasts that the origin still has and does not repeat were not meant for this process.
    const areLost = before <= oldestKept(published);
    for (const [number, payload] of [...origin.early].sort(([one], [other]) => one - other)) {
      if (number >= before) break;
      if (!areLost) origin.next = number;
      this.#hand(name, origin, number, payload);
    }
    if (areLost) origin.missed += before - origin.next;
    origin.next = before;
    this.#deliver(name, origin);
  }

  /** Returns the questions that are due. */
  tick(): Question[] {
    this.#now++;
    const due: Question[] = [];
    for (const [name, origin] of this.#origins) {
      if (origin.next > origin.last || this.#now < origin.askAt) continue;
      origin.askAt = this.#now + TICKS_BETWEEN_QUESTIONS;
      for (const gap of gapsOf(origin)) due.push({ to: name, ...gap });
    }
    return due;
  }

  #originOf(name: string, life: number, next: number): Origin {
    const known = this.#origins.get(name);
    if (known?.life === life) return known;
    if (known !== undefined && known.life === undefined) {
      known.life = life;
      return known;
    }
    // A new process of a known member starts again at 1.
    const origin = newOrigin(life, known === undefined ? next : 1);
    this.#origins.set(name, origin);
    return origin;
  }

  #deliver(name: string, origin: Origin): void {
    for (;;) {
      const payload = origin.early.get(origin.next);
      if (payload === undefined) break;
      this.#hand(name, origin, origin.next, payload);
    }
    // Gives a packet that was only overtaken a moment to arrive.
    if (origin.next > origin.last) origin.askAt = this.#now + 2;
  }

  #hand(name: string, origin: Origin, number: number, payload: Uint8Array): void {
    origin.early.delete(number);
    this.deliveries.push({ from: name, payload, missed: origin.missed + number - origin.next });
    origin.missed = 0;
    origin.next = number + 1;
  }
}

/** The first ranges of broadcasts that are missing, each no longer than an origin repeats at a time. */
function gapsOf({ next, last, early }: Origin): { from: number; until: number }[] {
  const gaps: { from: number; until: number }[] = [];
  const end = Math.min(last, next + KEPT - 1);
  for (let number = next, asked = 0; number <= end && asked < ASKED; number++) {
    if (early.has(number)) continue;
    asked++;
    const gap = gaps.at(-1);
    if (gap?.until === number - 1 && number - gap.from < REPEATED) gap.until = number;
    else gaps.push({ from: number, until: number });
  }
  return gaps;
}

const newOrigin = (life: number | undefined, next: number): Origin => ({
  life,
  next,
  last: next - 1,
  missed: 0,
  early: new Map(),
  askAt: 0,
});

const oldestKept = (last: number): number => Math.max(1, last - KEPT + 1);

/** A process that gets the broadcasts of this node. */
interface Receiver {
  /** Undefined until its first packet. */
  life: number | undefined;
  /** The first broadcast that was meant for it. */
  readonly first: number;
}

/** The origin's side: its last broadcasts. */
export class Outbox {
  readonly #kept = new Map<number, Uint8Array>();
  readonly #receivers = new Map<string, Receiver>();
  last = 0;

  /** The last broadcast is sent to a member. Returns whether this is the first one for it, and its process is unknown. */
  address(name: string): boolean {
    if (this.#receivers.has(name)) return false;
    this.#receivers.set(name, { life: undefined, first: this.last });
    return true;
  }

  /** A packet of a member arrived. A new process has no claim to earlier broadcasts. */
  meet(name: string, life: number): void {
    const known = this.#receivers.get(name);
    if (known !== undefined && (known.life ?? life) === life) known.life = life;
    else this.#receivers.set(name, { life, first: this.last + 1 });
  }

  add(payload: Uint8Array): number {
    this.#kept.set(++this.last, payload);
    this.#kept.delete(this.last - KEPT);
    return this.last;
  }

  /** Broadcasts for a member that are still kept, as many as are sent again at a time. */
  between(
    name: string,
    from: number,
    until: number,
  ): { readonly oldest: number; readonly again: [number, Uint8Array][] } {
    const oldest = Math.max(oldestKept(this.last), this.#receivers.get(name)?.first ?? 1);
    const again: [number, Uint8Array][] = [];
    for (let number = Math.max(from, oldest); number <= until && again.length < REPEATED; number++) {
      const payload = this.#kept.get(number);
      if (payload !== undefined) again.push([number, payload]);
    }
    return { oldest, again };
  }
}
