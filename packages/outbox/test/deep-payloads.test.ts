import { expect, it } from 'vitest';
import { checkPayload, readPayload } from '../src/messages/payload-schema.js';

const deep = (): unknown => JSON.parse('['.repeat(50_000) + ']'.repeat(50_000));
const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } });

it('a deep payload that fits its schema passes', async () => {
  const schemas = { t: schemaOf((value) => ({ value })) };
  await expect(
    checkPayload(schemas, { topic: 't', payload: deep() }, 'message', deep()),
  ).resolves.toBeUndefined();
});

it('a deep payload that does not fit gets the complaint of its schema', async () => {
  const schema = schemaOf(() => ({ issues: [{ message: 'no object' }] }));
  expect((await readPayload(schema, deep())).problem).toContain('no object');
});
