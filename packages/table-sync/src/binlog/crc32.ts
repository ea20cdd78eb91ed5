/** The CRC-32 of zlib, which ends an event. `durable-log` has CRC-32C, whose polynomial is another. */
import { crc32 as zlibCrc32 } from 'node:zlib';

/** Below this length, the call of zlib costs more than the loop: over twice as much for 32 bytes. */
const ZLIB_FROM_BYTES = 128;

const TABLE = /* @__PURE__ */ Int32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? 0xedb8_8320 ^ (value >>> 1) : value >>> 1;
  return value;
});

/** The checksum of the bytes from `start` to before `end`. */
export function crc32(bytes: Buffer, start: number, end: number): number {
  if (end - start >= ZLIB_FROM_BYTES) return zlibCrc32(bytes.subarray(start, end));
  let value = -1;
  for (let at = start; at < end; at++)
    value = (TABLE[(value ^ (bytes[at] ?? 0)) & 0xff] ?? 0) ^ (value >>> 8);
  return ~value >>> 0;
}
