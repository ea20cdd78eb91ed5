import { xxh32 } from './xxh32.js';

/** 16 hexadecimal digits over the parts of a plan. Checkpoints store them, so they are part of that format. */
export function checksumOf(...parts: readonly unknown[]): string {
  const text = JSON.stringify(parts);
  return [0, 1].map((seed) => xxh32.string(text, seed).toString(16).padStart(8, '0')).join('');
}
