// @tier slow
// The providers' own packages sign. None of them makes a request.
import { sign } from '@octokit/webhooks-methods';
import { systemRuntime } from '@quorate/runtime';
import Stripe from 'stripe';
import { Webhook } from 'svix';
import { describe, expect, it } from 'vitest';
import { createWebhookSecret, githubVerifier, stripeVerifier, svixVerifier } from '../../src/index.js';

const BODY = '{ "id": "evt_1",\n"note": "Zoë 🧾" }';
const [secret, other] = [createWebhookSecret(), createWebhookSecret()];
const seconds = (ageS: number): number => Math.floor(systemRuntime.now() / 1_000) - ageS;

const PROVIDERS = [
  {
    name: 'Svix',
    verifier: svixVerifier,
    id: /^msg_1$/,
    headersAt: (at: number) => ({
      'svix-id': 'msg_1',
      'svix-timestamp': String(at),
      'svix-signature': new Webhook(secret).sign('msg_1', new Date(at * 1_000), BODY),
    }),
  },
  {
    name: 'Stripe',
    verifier: stripeVerifier,
    id: /^evt_1$/,
    headersAt: (timestamp: number) => ({
      'stripe-signature': `${Stripe.webhooks.generateTestHeaderString({ payload: BODY, secret, timestamp })},v1=00,v0=00`,
    }),
  },
  {
    name: 'GitHub',
    verifier: githubVerifier,
    id: /^[\da-f]{64}$/,
    headersAt: async () => ({
      'x-hub-signature-256': await sign(secret, BODY),
      'x-github-delivery': 'unsigned',
    }),
  },
];

describe.each(PROVIDERS)('$name', ({ name, verifier, id, headersAt }) => {
  const verify = async (secrets: string | string[], body = BODY, ageS = 0) =>
    verifier(secrets)(Buffer.from(body), new Headers(await headersAt(seconds(ageS))));

  it('is accepted with any of the secrets', async () => {
    expect(await verify([other, secret])).toEqual({
      id: expect.stringMatching(id),
      payload: JSON.parse(BODY),
    });
  });

  it('is refused with another secret, another body, no headers or no secret', async () => {
    await expect(verify(other)).rejects.toThrow('WEBHOOK_SIGNATURE_INVALID');
    await expect(verify(secret, `${BODY} `)).rejects.toThrow('WEBHOOK_SIGNATURE_INVALID');
    expect(() => verifier(secret)(Buffer.from(BODY), new Headers())).toThrow('WEBHOOK_HEADERS_INVALID');
    for (const none of [undefined, '', []]) expect(() => verifier(none)).toThrow('INVALID_OPTION');
  });

  if (name !== 'GitHub')
    it('is refused when it is old', async () => {
      await expect(verify(secret, BODY, 301)).rejects.toThrow('WEBHOOK_EXPIRED');
    });
});

it('GitHub may send its payload in a form', async () => {
  const form = String(new URLSearchParams({ payload: BODY }));
  const headers = new Headers({ 'x-hub-signature-256': await sign(secret, form) });
  expect(githubVerifier(secret)(Buffer.from(form), headers).payload).toEqual(JSON.parse(BODY));
});
