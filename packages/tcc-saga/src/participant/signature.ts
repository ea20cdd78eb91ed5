/**
 * Signed calls. The header is `t=<seconds>,v1=<hex>`, with one `v1` for each secret: the HMAC-SHA256 of
 * `<seconds>.<participant>.<body>`. The body is in the canonical form of RFC 8785, because frameworks parse it before we see it.
 * A call that is replayed within the tolerance is a duplicate, which the barrier absorbs.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { InvalidOptionError } from '@quorate/runtime';
import { canonicalJson } from './digest.js';

/**
 * A secret of at least 16 characters that both ends share, or several while you rotate it. `false` turns signatures off.
 * `undefined` is refused, so a missing environment variable never leaves a participant open.
 */
export type ParticipantSecret = string | readonly string[] | false | undefined;

export const SIGNATURE_HEADER = 'quorate-signature';
const TOLERANCE_MS = 300_000;
const MIN_CHARACTERS = 16;

/** Signs and checks the calls of one participant. */
export interface Signer {
  sign(body: unknown, nowMs: number): string;
  /** The reason why a call is not accepted; undefined if it is. */
  problemOf(header: string, body: unknown, nowMs: number): string | undefined;
}

/** Checks the option `secret`. Returns undefined if calls are not signed. */
export function signerOf(participant: string, secret: ParticipantSecret): Signer | undefined {
  if (secret === false) return undefined;
  const given = [secret].flat();
  const secrets = given.filter(
    (one): one is string => typeof one === 'string' && one.length >= MIN_CHARACTERS,
  );
  if (secrets.length === 0 || secrets.length < given.length)
    throw new InvalidOptionError(
      'secret',
      secret === undefined ? secret : 'a value that is not shown',
      `a string of at least ${String(MIN_CHARACTERS)} characters, a list of such strings, or false for unsigned calls`,
    );
  const signatures = (seconds: number, body: unknown): string[] => {
    const text = `${String(seconds)}.${participant}.${canonicalJson(body)}`;
    return secrets.map((one) => `v1=${createHmac('sha256', one).update(text).digest('hex')}`);
  };
  return {
    sign(body, nowMs) {
      const seconds = Math.floor(nowMs / 1_000);
      return [`t=${String(seconds)}`, ...signatures(seconds, body)].join();
    },
    problemOf(header, body, nowMs) {
      if (!/^t=\d{1,12}(?:,v1=[\da-f]{64})+$/.test(header))
        return 'the call is not signed; give its client the option secret';
      const [time = '', ...offered] = header.split(',');
      const seconds = Number(time.slice('t='.length));
      if (Math.abs(nowMs - seconds * 1_000) > TOLERANCE_MS)
        return 'the time of the signature is off by more than five minutes; check the clocks of both services';
      const fits = signatures(seconds, body).some((own) =>
        offered.some((one) => timingSafeEqual(Buffer.from(one), Buffer.from(own))),
      );
      return fits
        ? undefined
        : 'the signature does not fit; both ends need a common secret and the same contract';
    },
  };
}
