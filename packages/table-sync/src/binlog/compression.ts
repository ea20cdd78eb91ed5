/** The compressed part of an event, as MariaDB writes it with `log_bin_compress`. */
import { inflateSync } from 'node:zlib';
import { type Cursor, damaged } from './cursor.js';

/** Inflates the rest of an event. It has a byte with the size of the length, the length with its highest byte first, and zlib's stream. */
export function inflateRest(body: Cursor): Buffer {
  const header = body.uint(1);
  if (header < 0x81 || header > 0x84) throw damaged(`a compressed event begins with the byte ${header}`);
  const length = body.bytes.readUIntBE(body.skip(header & 7), header & 7);
  let inflated: Buffer;
  try {
    // Memory is taken as the bytes come, so a wrong length costs none.
    inflated = inflateSync(body.slice(body.left), { maxOutputLength: Math.max(1, length) });
  } catch (error) {
    throw damaged('a compressed event cannot be inflated', error);
  }
  if (inflated.length !== length) throw damaged('a compressed event is shorter than it says');
  return inflated;
}
