import { promisify } from 'node:util';
import { brotliDecompress, unzip } from 'node:zlib';
import { errorCode } from '@quorate/runtime';
import { tooLarge } from './body.js';

/** Undoes the compressions that body parsers know. Undefined for any other encoding, and for bytes that do not fit theirs. */
export async function decompress(
  bytes: Uint8Array,
  headers: Headers,
  maxBytes: number,
): Promise<Buffer | undefined> {
  const encoding = headers.get('content-encoding')?.toLowerCase() ?? '';
  if (!['gzip', 'deflate', 'br'].includes(encoding)) return undefined;
  const undo = encoding === 'br' ? promisify(brotliDecompress) : promisify(unzip);
  try {
    return await undo(bytes, { maxOutputLength: maxBytes });
  } catch (error) {
    if (errorCode(error) === 'ERR_BUFFER_TOO_LARGE') throw tooLarge(maxBytes);
    return undefined;
  }
}
