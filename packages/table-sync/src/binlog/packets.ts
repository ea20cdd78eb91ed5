/** Cuts the bytes of a connection into the messages of the MySQL protocol. */
import { Cursor, damaged } from './cursor.js';

const HEADER_BYTES = 4;
/** A packet of this length is continued by the next. */
const FULL_PACKET = 0xff_ffff;
/** A server sends no event above 1 GiB, its largest `max_allowed_packet`, apart from the event's header. */
const MAX_MESSAGE_BYTES = 2 ** 30 + 2 ** 20;

/** A message that lies within one chunk is not copied. Any other is copied once, when its last byte has arrived. */
export class Packets {
  #chunks: Buffer[] = [];
  /** The first chunk with unread bytes, and the first of those bytes. */
  #chunk = 0;
  #at = 0;
  #unread = 0;
  /** The length of the packet whose header was taken, and whose payload is awaited. */
  #awaited: number | undefined;
  /** The pieces of the message so far. */
  #pieces: Buffer[] = [];
  #piecesBytes = 0;

  push(bytes: Buffer): void {
    if (bytes.length === 0) return;
    this.#chunks.push(bytes);
    this.#unread += bytes.length;
  }

  /** The next message, or undefined if it is incomplete. */
  next(): Cursor | undefined {
    const chunk = this.#chunks[this.#chunk];
    const start = this.#at + HEADER_BYTES;
    if (
      chunk !== undefined &&
      start <= chunk.length &&
      this.#awaited === undefined &&
      this.#piecesBytes === 0
    ) {
      const length = chunk.readUIntLE(this.#at, 3);
      if (length < FULL_PACKET && start + length <= chunk.length) {
        this.#advance(chunk, HEADER_BYTES + length);
        return new Cursor(chunk, start, start + length);
      }
    }
    return this.#join();
  }

  #join(): Cursor | undefined {
    for (;;) {
      if (this.#awaited === undefined) {
        if (this.#unread < HEADER_BYTES) return undefined;
        this.#awaited = Buffer.concat(this.#take(HEADER_BYTES, [])).readUIntLE(0, 3);
      }
      const length = this.#awaited;
      if (this.#piecesBytes + length > MAX_MESSAGE_BYTES) throw damaged('an event is larger than 1 GiB');
      if (this.#unread < length) return undefined;
      this.#take(length, this.#pieces);
      this.#piecesBytes += length;
      this.#awaited = undefined;
      if (length === FULL_PACKET) continue;
      const message = Buffer.concat(this.#pieces);
      this.#pieces = [];
      this.#piecesBytes = 0;
      return new Cursor(message);
    }
  }

  /** Appends the next bytes to `pieces`. They must have arrived. */
  #take(length: number, pieces: Buffer[]): Buffer[] {
    let left = length;
    for (let chunk = this.#chunks[this.#chunk]; chunk && left > 0; chunk = this.#chunks[this.#chunk]) {
      const piece = chunk.subarray(this.#at, this.#at + left);
      pieces.push(piece);
      left -= piece.length;
      this.#advance(chunk, piece.length);
    }
    return pieces;
  }

  #advance(chunk: Buffer, length: number): void {
    this.#unread -= length;
    this.#at += length;
    if (this.#at < chunk.length) return;
    this.#at = 0;
    if (++this.#chunk * 2 < this.#chunks.length) return;
    this.#chunks = this.#chunks.slice(this.#chunk);
    this.#chunk = 0;
  }
}
