import { type ConfigOptions, openConfig, type Schemas } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { awayBackend } from './away-backend.js';
import { during } from './during.js';
import { memoryCopy } from './memory-copy.js';

function world() {
  const runtime = createVirtualRuntime();
  const backend = awayBackend(memoryBackend({ runtime }));
  const errors: string[] = [];
  const open = async <S extends Schemas>(schemas: S, options: Partial<ConfigOptions<S>> = {}) => {
    const onError = ({ message }: Error) => errors.push(message);
    const config = await during(
      runtime,
      openConfig({ backend, runtime, namespace: 'shop', schemas, onError, ...options }),
    );
    onTestFinished(() => config.close());
    return config;
  };
  return { runtime, backend, errors, open };
}

const nested = (levels: number): unknown => JSON.parse('['.repeat(levels) + ']'.repeat(levels));

describe('a publish', () => {
  it.each([
    ['a Date', z.date().optional(), new Date(0), /would not arrive/],
    ['a Map', z.unknown().optional(), new Map([[1, 2]]), /would not arrive/],
    ['a bigint', z.bigint().optional(), 1n, /would not arrive/],
    ['Infinity', z.unknown().optional(), [Infinity], /would not arrive/],
    ['null over another default', z.number().nullable().default(1), null, /cannot be null/],
    ['the mark of a secret', z.unknown().optional(), { $secret: 'x' }, /\$secret/],
    ['101 levels', z.unknown().optional(), nested(101), /more than 100 levels/],
    ['300 kB', z.string().optional(), 'x'.repeat(300_000), /at most 262144 bytes/],
  ])('of %s is refused', async (_, schema, value, message) => {
    const config = await world().open({ key: schema });
    await expect(config.publish({ key: value })).rejects.toThrow(message);
    expect(await config.history()).toEqual([]);
  });

  it.each([
    ['a Date that its schema restores', z.coerce.date().optional(), new Date(0)],
    ['null that is the default', z.number().nullable().default(null), null],
    ['100 levels', z.unknown().optional(), nested(100)],
  ])('of %s arrives', async (_, schema, value) => {
    const { open } = world();
    await (await open({ key: schema })).publish({ key: value });
    expect((await open({ key: schema })).get('key')).toEqual(value);
  });

  it('takes the values as they were at the call, and refuses details that services could not read', async () => {
    const config = await world().open({ list: z.array(z.number()).default([]) });
    const list = [1];
    const publishing = config.publish({ list });
    list.push(Number.NaN);
    expect((await publishing).values).toEqual({ list: [1] });
    for (const options of [
      { to: { labels: null } },
      { to: { labels: { a: 1 } } },
      { note: {} },
      { ifVersion: '1' },
    ])
      await expect(config.publish({ list: [] }, options as never)).rejects.toMatchObject({
        code: 'INVALID_OPTION',
      });
  });

  it('is shown first by preview, which compares secrets without showing them', async () => {
    const schemas = { limit: z.number().default(0), pin: z.string().default('') };
    const config = await world().open(schemas, { secrets: { names: ['pin'], keys: [new Uint8Array(32)] } });
    await config.publish({ limit: 1, pin: 'sesame' });
    const { changes, ...seen } = await config.preview({ limit: 2, pin: 'sesame' });
    expect(changes).toEqual([{ key: 'limit', from: 1, to: 2 }]);
    expect(JSON.stringify(await config.preview({ pin: 'barley' }))).toMatch(/^(?!.*(sesame|barley)).*"pin"/);
    await config.publish({ limit: 2 }, seen);
    await expect(config.publish({ limit: 3 }, seen)).rejects.toMatchObject({ code: 'CONFIG_CONFLICT' });
  });
});

it('unset brings a default back, removes a key without a schema, and refuses to leave a key without a value', async () => {
  const { open } = world();
  const optional = z.number().optional();
  await (
    await open({ limit: optional, old: optional, port: optional })
  ).publish({ limit: 1, old: 2, port: 3 });
  const config = await open({ limit: z.number().default(7), port: z.number() });
  expect((await config.unset(['limit', 'old'])).values).toEqual({ port: 3 });
  await expect(config.unset(['port'])).rejects.toThrow(/no default/);
  await expect(config.unset(['limt'])).rejects.toThrow(/did you mean limit/);
});

describe('a restart', () => {
  it('after a release that does not fit takes the last good value, from the history or from its copy', async () => {
    const { backend, errors, open } = world();
    const newer = await open({ limit: z.unknown().optional() });
    for (const limit of [4, 5, 'none', 'unlimited']) await newer.publish({ limit });
    await newer.close();
    const [schemas, copy] = [{ limit: z.number().default(1) }, memoryCopy()];
    const config = await open(schemas, { copy });
    expect([config.get('limit'), config.health().status]).toEqual([5, 'degraded']);
    expect(errors).toEqual([
      expect.stringMatching(/version 4 of shop does not fit; the last good value stays/),
    ]);
    await config.close();
    backend.away = true;
    expect((await open(schemas, { copy })).get('limit')).toBe(5);
  });

  it('with the wrong secret key fails, also with a copy from before the secret', async () => {
    const { open } = world();
    const [schemas, copy] = [{ pin: z.string().default('') }, memoryCopy()];
    const secrets = (byte: number) => ({ names: ['pin' as const], keys: [Buffer.alloc(32, byte)] });
    await (await open(schemas, { copy })).close();
    await (await open(schemas, { secrets: secrets(1) })).publish({ pin: 'sesame' });
    for (const options of [{}, { copy }, { copy }])
      await expect(open(schemas, { ...options, secrets: secrets(2) })).rejects.toThrow(
        /CONFIG_INVALID.*pin is encrypted with a key/,
      );
  });
});

it('a watch that falls silent is reported once, begun anew, and shown by health', async () => {
  const { runtime, backend, errors, open } = world();
  let isSilent = false;
  const silent = {
    ...backend,
    async *watch(...call: Parameters<typeof backend.watch>) {
      for await (const event of backend.watch(...call))
        yield isSilent ? await new Promise<never>(() => undefined) : event;
    },
  };
  const schemas = { limit: z.number().default(0) };
  const config = await open(schemas, { backend: silent });
  isSilent = true;
  await config.publish({ limit: 1 });
  await runtime.advance(14_000);
  isSilent = false;
  await runtime.runUntil(() => errors.length > 0, 1_500);
  expect(config.health().status).toBe('degraded');
  await runtime.advance(60_000);
  expect([config.get('limit'), config.health().status, errors.length]).toEqual([1, 'working', 1]);
});

describe('a value that its reader changes', () => {
  it('is whole again at the next get, and otherwise keeps its identity', async () => {
    const db = z.object({
      host: z.string(),
      ports: z.array(z.number()),
      url: z.string().transform((text) => new URL(text)),
    });
    const config = await world().open(
      { db },
      { defaults: { db: { host: 'a', ports: [2, 1], url: 'pg://a/b' } } },
    );
    expect(config.get('db')).toBe(config.get('db'));
    config.get('db').host = 'x';
    expect(config.get('db').ports.sort()).toEqual([1, 2]);
    expect(config.get('db')).toMatchObject({ host: 'a', ports: [2, 1] });
    expect(config.get('db').url.pathname).toBe('/b');
  });
});
