import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';

/*
 * An ordered session over a medium that may lose, repeat and reorder packets. Each side has an epoch: a number that
 * only grows and is never used twice. A session is a pair of epochs. Every packet carries both, so that packets of an
 * earlier session are recognised. A side that cannot continue, because a frame is missing for too long, takes a new
 * epoch, which ends the session for both.
 *
 * Two processes may use one name, as in a rolling update. The one with the higher epoch gets the session. The other sees
 * packets for that epoch, and waits. If only the waiting process is heard for three hellos, the winner has died, and the
 * peer forgets its epoch.
 *
 *   u8 version 1, u8 type, u64 epoch of the sender, u64 epoch of the receiver as the sender knows it (0: not yet),
 *   u64 number; then, in data packets, the frame
 *
 *   hello   the number of the sender's next frame, which reveals a loss at the tail
 *   data    the number of the frame, from 0
 */

const VERSION = 1;
const HELLO = 1;
const DATA = 2;
/** See above. Counted in ticks too, since a process that was suspended finds much time gone. */
const MISSED_HELLOS = 3;

/** The number of bytes that a packet adds to its frame. */
export const FIFO_OVERHEAD = 26;

/** Actions for the driver, to be done in this order. */
export type FifoEffect =
  | { readonly type: 'send'; readonly packet: Uint8Array }
  | { readonly type: 'up' }
  | { readonly type: 'down' }
  | { readonly type: 'deliver'; readonly frame: Uint8Array };

/** Limits for the disorder that a session tolerates. */
export interface FifoBounds {
  /** How long to wait for a missing frame, in milliseconds. */
  readonly gapMs: number;
  /** Milliseconds between two hellos. */
  readonly helloMs: number;
  /** Bytes that may be buffered behind a missing frame. */
  readonly windowBytes: number;
}

/** One side's view of its session with a peer. */
export class FifoSession {
  readonly #bounds: FifoBounds;
  #epoch: number;
  /** Zero while unknown. */
  #remoteEpoch = 0;
  #established = false;
  #nextToSend = 0;
  #nextToDeliver = 0;
  /** Frames that arrived too early, by number. */
  readonly #early = new Map<number, Uint8Array>();
  #earlyBytes = 0;
  /** When the present gap was noticed. */
  #gapSinceMs: number | undefined;
  /** A process that was busy or suspended finds much time gone, and the frame perhaps waiting: it gets one more tick. */
  #gapTicks = 0;
  #lastHelloMs = Number.NEGATIVE_INFINITY;
  /** Set while packets of a lower epoch than `#remoteEpoch` are the last that arrived. */
  #onlyLower: { readonly sinceMs: number; ticks: number } | undefined;
  #superseded = false;

  /** `epoch` is above zero, and above every epoch that this node has used with the peer. */
  constructor(epoch: number, bounds: FifoBounds) {
    this.#epoch = epoch;
    this.#bounds = bounds;
  }

  get established(): boolean {
    return this.#established;
  }

  /** Whether the other side has given the session to another process of this name. */
  get superseded(): boolean {
    return this.#superseded;
  }

  /** The present epoch. The next session object needs a greater one. */
  get epoch(): number {
    return this.#epoch;
  }

  /** The epoch of the other side; zero while unknown. */
  get remoteEpoch(): number {
    return this.#remoteEpoch;
  }

  /** Encodes the next frame. Call {@link FifoSession.sent} once the medium has accepted it. */
  packet(frame: Uint8Array): Uint8Array {
    return this.#write(DATA, this.#nextToSend, frame);
  }

  sent(): void {
    this.#nextToSend++;
  }

  /** Call this periodically, and right after construction to send the first hello. */
  tick(nowMs: number): FifoEffect[] {
    const lower = this.#onlyLower;
    if (
      lower &&
      ++lower.ticks > MISSED_HELLOS &&
      nowMs - lower.sinceMs >= MISSED_HELLOS * this.#bounds.helloMs
    ) {
      this.#onlyLower = undefined;
      this.#remoteEpoch = 0;
      return this.#reset(nowMs);
    }
    if (this.#gapSinceMs === undefined) this.#gapTicks = 0;
    else if (++this.#gapTicks > 1 && nowMs - this.#gapSinceMs >= this.#bounds.gapMs)
      return this.#reset(nowMs);
    return nowMs - this.#lastHelloMs >= this.#bounds.helloMs ? [this.#hello(nowMs)] : [];
  }

  /** Throws `MalformedBytesError` for an invalid packet, and then changes nothing. */
  receive(packet: Uint8Array, nowMs: number): FifoEffect[] {
    const reader = new ByteReader(packet);
    if (reader.u8() !== VERSION) reader.fail('an unknown version', 0);
    const type = reader.u8();
    if (type !== HELLO && type !== DATA) reader.fail('an unknown type', 1);
    const from = reader.u64();
    const to = reader.u64();
    const number = reader.u64();
    if (type === HELLO) reader.end();
    // The packet was sent before the other side took its present epoch, or by another process of its name.
    if (from < this.#remoteEpoch) {
      this.#onlyLower ??= { sinceMs: nowMs, ticks: 0 };
      return [];
    }
    this.#onlyLower = undefined;
    const effects: FifoEffect[] = [];
    if (from > this.#remoteEpoch) {
      if (this.#established) effects.push(...this.#end());
      this.#remoteEpoch = from;
      this.#superseded = false;
      if (to !== this.#epoch) effects.push(this.#hello(nowMs));
    }
    if (to > this.#epoch) {
      if (this.#established) effects.push(...this.#end());
      this.#superseded = true;
    }
    // A late packet must not revive a session that was given away.
    if (to !== this.#epoch || this.#superseded) return effects;
    if (!this.#established) {
      this.#established = true;
      effects.push({ type: 'up' });
      // The other side may still wait for a packet that names its epoch.
      effects.push(this.#hello(nowMs));
    }
    if (type === DATA) effects.push(...this.#accept(number, reader.raw(reader.remaining), nowMs));
    else if (number > this.#nextToDeliver) this.#gapSinceMs ??= nowMs;
    return effects;
  }

  #accept(number: number, frame: Uint8Array, nowMs: number): FifoEffect[] {
    if (number < this.#nextToDeliver || this.#early.has(number)) return [];
    if (number > this.#nextToDeliver) {
      this.#early.set(number, frame);
      this.#earlyBytes += frame.length + FIFO_OVERHEAD;
      this.#gapSinceMs ??= nowMs;
      return this.#earlyBytes > this.#bounds.windowBytes ? this.#reset(nowMs) : [];
    }
    const effects: FifoEffect[] = [];
    for (
      let next: Uint8Array | undefined = frame;
      next !== undefined;
      next = this.#early.get(this.#nextToDeliver)
    ) {
      if (this.#early.delete(this.#nextToDeliver)) this.#earlyBytes -= next.length + FIFO_OVERHEAD;
      this.#nextToDeliver++;
      effects.push({ type: 'deliver', frame: next });
    }
    // A remaining gap is a different missing frame, which gets its full time.
    this.#gapSinceMs = this.#early.size > 0 ? nowMs : undefined;
    this.#gapTicks = 0;
    return effects;
  }

  /** Ends the session and offers the next one. */
  #reset(nowMs: number): FifoEffect[] {
    const effects = this.#established ? this.#end() : [];
    this.#superseded = false;
    this.#epoch++;
    return [...effects, this.#hello(nowMs)];
  }

  #end(): FifoEffect[] {
    this.#established = false;
    this.#nextToSend = this.#nextToDeliver = this.#earlyBytes = 0;
    this.#early.clear();
    this.#gapSinceMs = undefined;
    return [{ type: 'down' }];
  }

  #hello(nowMs: number): FifoEffect {
    this.#lastHelloMs = nowMs;
    return { type: 'send', packet: this.#write(HELLO, this.#nextToSend, new Uint8Array(0)) };
  }

  #write(type: number, number: number, frame: Uint8Array): Uint8Array {
    return new ByteWriter(FIFO_OVERHEAD + frame.length)
      .u8(VERSION)
      .u8(type)
      .u64(this.#epoch)
      .u64(this.#remoteEpoch)
      .u64(number)
      .raw(frame)
      .view();
  }
}
