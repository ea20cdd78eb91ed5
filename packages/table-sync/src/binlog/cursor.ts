/** Reads the fields of an event, and never beyond its end. */
import { OutboxError } from '../errors.js';

/** The error for bytes that no server writes. */
export function damaged(why: string, cause?: unknown): OutboxError {
  const options = cause === undefined ? undefined : { cause };
  return new OutboxError('LOG_DAMAGED', `the binary log is damaged: ${why}`, options);
}

/** A part of a buffer, and a place in it. Each method moves past what it reads, or throws `LOG_DAMAGED`. */
export class Cursor {
  constructor(
    readonly bytes: Buffer,
    public at = 0,
    readonly end = bytes.length,
  ) {}

  get left(): number {
    return this.end - this.at;
  }

  /** Moves on, and returns the place where it was. */
  skip(length: number): number {
    const { at } = this;
    if (length < 0 || length > this.end - at) throw damaged('a field does not end within its event');
    this.at = at + length;
    return at;
  }

  /** An unsigned number of up to six bytes, the lowest first. */
  uint(length: number): number {
    const at = this.skip(length);
    let value = 0;
    for (let index = at + length - 1; index >= at; index--) value = value * 256 + (this.bytes[index] ?? 0);
    return value;
  }

  /** A size or an offset of eight bytes. */
  long(): number {
    const value = this.uint(4) + this.uint(4) * 2 ** 32;
    if (!Number.isSafeInteger(value)) throw damaged('a length or an offset is too large');
    return value;
  }

  /** The protocol's length-encoded integer. */
  packed(): number {
    const first = this.uint(1);
    if (first < 251) return first;
    if (first === 252) return this.uint(2);
    if (first === 253) return this.uint(3);
    if (first === 254) return this.long();
    throw damaged(`a length begins with the byte ${first}`);
  }

  /** The next bytes, without a copy. */
  slice(length: number): Buffer {
    return this.bytes.subarray(this.skip(length), this.at);
  }

  /** A name in UTF-8. */
  name(length: number): string {
    if (length > 0xffff) throw damaged(`a name has ${length} bytes`);
    return this.bytes.toString('utf8', this.skip(length), this.at);
  }
}
