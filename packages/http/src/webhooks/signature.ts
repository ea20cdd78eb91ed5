/** The symmetric signatures (`v1`) of the Standard Webhooks specification. */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { InvalidOptionError, type Runtime, systemRuntime } from '@quorate/runtime';

/** `whsec_` and a key in base64. While a secret is replaced, list the new one and the old one. */
export type WebhookSecret = string | readonly string[];

const SECRET = /^(?:whsec_)?([A-Za-z\d+/]{22,}={0,2})$/;

/** A new random secret for one endpoint. */
export function createWebhookSecret(runtime: Pick<Runtime, 'randomBytes'> = systemRuntime): string {
  return `whsec_${Buffer.from(runtime.randomBytes(32)).toString('base64')}`;
}

/** The keys in a secret. An error never shows the secret. */
export function keysOf(secret: WebhookSecret | undefined): Buffer[] {
  const secrets: readonly unknown[] = Array.isArray(secret) && secret.length > 0 ? secret : [secret];
  return secrets.map((one) => {
    const key = typeof one === 'string' ? SECRET.exec(one.trim())?.[1] : undefined;
    if (key !== undefined) return Buffer.from(key, 'base64');
    throw new InvalidOptionError(
      'secret',
      one === undefined ? one : `some ${typeof one}`,
      '"whsec_" and at least 16 bytes in base64, or a list of such secrets',
    );
  });
}

/** The value of `webhook-signature`, with a signature for each key. */
export function sign(keys: readonly Buffer[], id: string, timestamp: string, body: Uint8Array): string {
  return keys
    .map(
      (key) => `v1,${createHmac('sha256', key).update(`${id}.${timestamp}.`).update(body).digest('base64')}`,
    )
    .join(' ');
}

/** Whether two lists share a signature. The time taken does not tell how much of one was right. */
export function shareSignature(ours: readonly string[], theirs: readonly string[]): boolean {
  const given = theirs.map((one) => Buffer.from(one));
  return ours
    .map((own) => Buffer.from(own))
    .some((own) => given.some((one) => one.length === own.length && timingSafeEqual(one, own)));
}
