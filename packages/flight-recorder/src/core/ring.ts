// The layout of the file. Writing alternates between two halves, and each begins with a checkpoint, so one whole half can be
// replayed while the other is overwritten.
//
//   header │ checkpoint, inputs, inputs, … (lap 4) ▸ remains of lap 2 │ checkpoint, inputs, … (lap 3) │
import { crc32c } from '@quorate/durable-log';
import { QuorateError } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';

/** The version, and `QFR`. */
const MAGIC = 0x01_51_46_52;
const HEADER_BYTES = 8;
/** Length, checksum and lap. */
const FRAME_BYTES = 12;

/** Bytes, and their position in the file. */
export interface Write {
  readonly position: number;
  readonly bytes: Uint8Array;
}

/** Decides where the next block goes. */
export class Ring {
  lap = 0;
  usedBytes = 0;
  checksum = 0;

  constructor(readonly halfBytes: number) {}

  /** The largest payload that still fits into this half. */
  get roomBytes(): number {
    return this.halfBytes - this.usedBytes - FRAME_BYTES;
  }

  get header(): Uint8Array {
    return new ByteWriter().u32(MAGIC).u32(this.halfBytes).finish();
  }

  /** Gives up the older half. */
  turn(): void {
    this.lap++;
    this.usedBytes = this.checksum = 0;
  }

  append(payload: Uint8Array): Write {
    const content = new ByteWriter().u32(this.lap).raw(payload).finish();
    this.checksum = crc32c(content, 0, content.length, this.checksum);
    const bytes = new ByteWriter().u32(content.length).u32(this.checksum).raw(content).finish();
    const position = HEADER_BYTES + (this.lap % 2) * this.halfBytes + this.usedBytes;
    this.usedBytes += bytes.length;
    return { position, bytes };
  }
}

/** A ring of at most this many bytes. */
export function newRing(maxBytes: number): Ring {
  return new Ring(Math.floor((maxBytes - HEADER_BYTES) / 2));
}

interface Content {
  /** The payloads, the oldest first. */
  readonly blocks: Uint8Array[];
  /** Stands behind the last of them. */
  readonly ring: Ring;
}

/** Reads each half up to its first block that is cut off or damaged. Throws `NOT_A_RECORDING`. */
export function readRing(file: Uint8Array): Content {
  const header = new ByteReader(file);
  if (file.length < HEADER_BYTES || header.u32() !== MAGIC)
    throw new QuorateError(
      'NOT_A_RECORDING',
      'the file does not begin like a flight recording of version 1: check its path',
    );
  const halfBytes = header.u32();
  const half = (start: number): Content =>
    readHalf(file.subarray(start, start + halfBytes), new Ring(halfBytes));
  const [first, second] = [half(HEADER_BYTES), half(HEADER_BYTES + halfBytes)];
  const [older, newer] = second.ring.lap > first.ring.lap ? [first, second] : [second, first];
  return { blocks: [...older.blocks, ...newer.blocks], ring: newer.ring };
}

function readHalf(bytes: Uint8Array, ring: Ring): Content {
  const reader = new ByteReader(bytes);
  const blocks: Uint8Array[] = [];
  while (reader.remaining >= FRAME_BYTES) {
    const [length, checksum] = [reader.u32(), reader.u32()];
    if (length < 4 || length > reader.remaining) break;
    const content = reader.raw(length);
    if (crc32c(content, 0, length, ring.checksum) !== checksum) break;
    Object.assign(ring, { lap: new ByteReader(content).u32(), usedBytes: reader.offset, checksum });
    blocks.push(content.subarray(4));
  }
  return { blocks, ring };
}
