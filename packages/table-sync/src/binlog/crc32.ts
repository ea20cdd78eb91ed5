/** The CRC-32 of zlib, which ends an event. `durable-log` has CRC-32C, whose polynomial is another. */
import zlib from 'node:zlib';

/** Node has it since 20.15. */
const native = (zlib as Partial<typeof zlib>).crc32;
/** Below this length, the call of zlib costs more than the loop: over twice as much for 32 bytes. */
const NATIVE_FROM_BYTES = 128;

const TABLE = /* @__PURE__ */ Int32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? 0xedb8_8320 ^ (value >>> 1) : value >>> 1;
  return value;
});

/** The checksum of the bytes from `start` to before `end`. */
export function crc32(bytes: Buffer, start: number, end: number): number {
  if (native !== undefined && end - start >= NATIVE_FROM_BYTES) return native(bytes.subarray(start, end));
  let value = -1;
  for (let at = start; at < end; at++)
    value = (TABLE[(value ^ (bytes[at] ?? 0)) & 0xff] ?? 0) ^ (value >>> 8);
  return ~value >>> 0;
}
