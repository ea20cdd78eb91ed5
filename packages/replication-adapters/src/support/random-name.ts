import type { Runtime } from '@quorate/runtime';

export const NAME_BYTES = 9;

/** Twelve characters that no other call returns. */
export function randomName(runtime: Pick<Runtime, 'randomBytes'>): string {
  return Buffer.from(runtime.randomBytes(NAME_BYTES)).toString('base64url');
}
