import { memoryBroker } from '@quorate/brokers';
import { toCloudEvent } from '@quorate/outbox';
import { checkPayload } from '@quorate/outbox/internal';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { message, NEVER } from './integration/broker-messages.js';

const at = new Date(1_700_000_000_000);

it('gives a consumer dates where its schema wants them, and leaves the text of a date elsewhere', async () => {
  const schema = z.object({
    at: z.date(),
    text: z.string(),
    steps: z.array(z.union([z.number(), z.object({ at: z.date() })])),
  });
  const payload = { at, text: at.toISOString(), steps: [1, { at }] };
  await checkPayload({ placed: schema }, { topic: 'placed', payload }, 'message');
  await using broker = memoryBroker();
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', (one) => seen.push(one.payload), {
    schemas: { placed: schema },
  });
  await broker.publish([message('placed', 'a', payload)], NEVER);
  await expect.poll(() => seen).toEqual([payload]);
});

it('refuses at publish what fits its schema only before it is JSON', async () => {
  const schemas = { placed: z.object({ link: z.instanceof(URL) }) };
  const payload = { link: new URL('https://shop.example/') };
  await expect(checkPayload(schemas, { topic: 'placed', payload }, 'message')).rejects.toMatchObject({
    code: 'SCHEMA_VIOLATION',
    message: expect.stringContaining('gets it as JSON') as string,
  });
});

it('gives a CloudEvent no subject for an empty key', () => {
  expect(toCloudEvent(message('placed', '', 1), '/shop')).not.toHaveProperty('subject');
});
