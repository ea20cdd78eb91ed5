// A marked secret goes through each way in which reading or checking a value can fail.
import { inspect } from 'node:util';
import { type ConfigOptions, openConfig, type Schemas } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const SECRET = 'CANARY';
const keys = [new Uint8Array(32)];
const secrets = { names: ['key'], keys };
const thrown = new Error(`cannot use ${SECRET}`);
const fail = () => {
  throw thrown;
};

const SCHEMAS = {
  'quotes it': z.string().superRefine((value, context) => context.addIssue(`${value} is wrong`)),
  'has it in a message': z.string().transform((value) => JSON.parse(value)),
  'has it in a member': z.string().transform((value) => new URL(value)),
  // The test runner fails on a rejection that nobody handles.
  'rejects with it': z.string().transform((value) => Promise.reject(new Error(value))),
  'has it in a cause': z.string().transform((cause) => {
    throw new Error('wrong', { cause });
  }),
  'throws it': z.string().transform((value) => {
    throw value as unknown as Error;
  }),
};

/** Services on one backend, and all that they report or reject with, as `console.error` prints it. */
function world() {
  const backend = memoryBackend();
  const errors: unknown[] = [];
  const note = (error: unknown) => void errors.push(error);
  async function open(schema: Schemas[string], options: Partial<ConfigOptions<Schemas>> = {}) {
    const all = { backend, namespace: 'shop', schemas: { key: schema }, secrets, onError: note, ...options };
    const config = await openConfig(all);
    onTestFinished(() => config.close());
    return config;
  }
  function expectDiscreet(count: number) {
    expect(errors.length).toBeGreaterThanOrEqual(count);
    expect(inspect(errors, { depth: 12 })).not.toContain(SECRET);
  }
  return { backend, errors, note, open, expectDiscreet };
}

describe.each(Object.entries(SCHEMAS))('no error holds a secret if its schema %s', (_, schema) => {
  it('when it is published, previewed or drafted', async () => {
    const { note, open, expectDiscreet } = world();
    const config = await open(schema.optional());
    await config.publish({ key: SECRET }).catch(note);
    await config.preview({ key: SECRET }).catch(note);
    await config.saveDraft('next', { key: SECRET }).catch(note);
    expectDiscreet(3);
  });

  it('when it comes from a layer or a default', async () => {
    const { note, open, expectDiscreet } = world();
    for (const source of [{ layers: [() => SECRET] }, { defaults: { key: SECRET } }])
      await open(schema, source).catch(note);
    await (await open(z.string().optional())).publish({ key: 'published' });
    const lenient = z.union([z.literal('published'), schema]);
    await (await open(lenient, { defaults: { key: SECRET } })).unset(['key']).catch(note);
    expectDiscreet(6);
  });

  it.each([['key'], []])('when it arrives at a service whose own secrets are [%s]', async (...names) => {
    const { errors, note, open, expectDiscreet } = world();
    const running = await open(schema.optional(), { secrets: { names, keys } });
    await (await open(z.string().optional())).publish({ key: SECRET });
    await expect.poll(() => errors.length).toBe(1);
    note(running.health());
    await open(schema, { secrets: { names, keys } }).catch(note);
    expectDiscreet(3);
  });
});

it('no error holds a secret that a layer, a getter, a damaged copy or a damaged draft quotes', async () => {
  const { backend, note, open, expectDiscreet } = world();
  const schema = z.unknown().optional();
  await open(schema, { layers: [fail] }).catch(note);
  const copy = { load: () => Promise.resolve(`{"key":${SECRET}}`), save: () => Promise.resolve() };
  const config = await open(schema, { copy });
  await config.publish({ key: Object.defineProperty({}, 'a', { get: fail, enumerable: true }) }).catch(note);
  await config.saveDraft('next', { key: 1 });
  const { entries } = await backend.get('');
  const drafts = entries.filter(({ key }) => key.endsWith('next'));
  await backend.publish(drafts.map(({ key }) => ({ key, value: `{"key":${SECRET}}` })));
  await config.drafts().catch(note);
  await config.publishDraft('next').catch(note);
  expectDiscreet(5);
});

it('no error holds a secret that was given in the wrong place', async () => {
  const { note, open, expectDiscreet } = world();
  const schema = z.string().optional();
  for (const wrong of [SECRET, { names: ['key'], key: SECRET }, { names: ['key'], keys: [SECRET] }])
    await open(schema, { secrets: wrong as never }).catch(note);
  await (await open(schema)).publish(JSON.stringify({ key: SECRET }) as never).catch(note);
  expectDiscreet(4);
});

it('a secret is what its asynchronous schema makes of it', async () => {
  const schema = z.string().transform((value) => Promise.resolve(value.length));
  const config = await world().open(schema, { defaults: { key: SECRET } });
  expect(config.get('key')).toBe(SECRET.length);
});

it('the error of a value that is not secret stays as it is', async () => {
  const { open } = world();
  const schema = z.string().transform(fail).optional();
  const config = await open(schema, { secrets: undefined });
  await expect(config.publish({ key: 'a' })).rejects.toBe(thrown);
  await expect(open(schema, { secrets: undefined, layers: [fail] })).rejects.toBe(thrown);
  await expect(open(schema, { secrets: undefined, defaults: { key: 'a' } })).rejects.toMatchObject({
    cause: thrown,
  });
});
