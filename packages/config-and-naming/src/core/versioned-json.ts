import { MalformedBytesError } from '@quorate/runtime/bytes';

const VERSION = 1;

/** A version byte, then JSON. */
export function encodeJson(value: object): Uint8Array {
  return Buffer.concat([Uint8Array.of(VERSION), Buffer.from(JSON.stringify(value))]);
}

/** Reads the object or list that {@link encodeJson} wrote. Throws for anything else. */
export function decodeJson(bytes: Uint8Array): unknown {
  if (bytes[0] !== VERSION) throw new MalformedBytesError(0, 'configuration of an unknown version');
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(bytes.subarray(1)).toString()) as unknown;
  } catch {
    throw new MalformedBytesError(1, 'configuration that is not JSON');
  }
  if (typeof value !== 'object' || value === null)
    throw new MalformedBytesError(1, 'configuration that is not an object');
  return value;
}

/** Returns `value` if it is a list. */
export function listOf(value: unknown): readonly unknown[] {
  if (!Array.isArray(value)) throw new MalformedBytesError(1, 'configuration without its list');
  return value as readonly unknown[];
}
