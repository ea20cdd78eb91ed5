/** A String of Structured Fields (RFC 9651), as the draft demands. Parameters after it mean nothing here. */
const QUOTED = /^"((?:[ !#-[\]-~]|\\["\\])*)"(?:;[^,]*)?$/;
/** Most clients send the key without quotes. A comma is what joins two headers. */
const BARE = /^[!#-+\--~]+$/;
const MAX_KEY_LENGTH = 255;

/** The key in an `Idempotency-Key` header, or undefined if the header is malformed. */
export function parseKey(header: string): string | undefined {
  const key = BARE.test(header) ? header : QUOTED.exec(header)?.[1]?.replaceAll(/\\(.)/g, '$1');
  return key !== undefined && key.length > 0 && key.length <= MAX_KEY_LENGTH ? key : undefined;
}
