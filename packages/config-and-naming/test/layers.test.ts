import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { environmentLayer, type Layer, openConfig } from '@quorate/config-and-naming';
import { fileLayer, readValues } from '@quorate/config-and-naming/file';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { afterAll, describe, expect, it } from 'vitest';
import { parse as yaml } from 'yaml';
import { z } from 'zod';

const folder = await mkdtemp(join(tmpdir(), 'layers-'));
afterAll(() => rm(folder, { recursive: true }));
const schemas = {
  maxItems: z.number().default(100),
  banner: z.string().default('none'),
  open: z.boolean().optional(),
};
const defaults = { maxItems: 100, banner: 'none', open: undefined };

async function read(...layers: Layer[]) {
  const errors: string[] = [];
  const onError = ({ message }: Error) => errors.push(message);
  await using config = await openConfig({
    backend: memoryBackend(),
    namespace: 'shop',
    schemas,
    layers,
    onError,
  });
  return { values: Object.fromEntries(config.keys.map((key) => [key, config.get(key)])), errors };
}

async function file(content: string | Buffer, parse?: (text: string) => unknown): Promise<Layer> {
  await writeFile(join(folder, 'shop.conf'), content);
  return fileLayer(join(folder, 'shop.conf'), parse);
}

describe('a file', () => {
  const json = '{\r\n  "maxItems": 20,\r\n  "banner": "Café // open"\r\n}\r\n';

  it.each([
    ['a byte order mark', `\ufeff${json}`],
    ['comments and a trailing comma', '// shop\n{ /* few */ "maxItems": 20, "banner": "Café // open", }'],
    ['keys in another letter case', '{ "$schema": "x", "max_items": "20", "BANNER": "Café // open" }'],
  ])('with %s reads like a clean one', async (_, content) => {
    expect(await read(await file(content))).toEqual({
      values: { ...defaults, maxItems: 20, banner: 'Café // open' },
      errors: [],
    });
  });

  it.each([[''], ['// nothing yet\n'], ['# maxItems: 20\n', yaml]])(
    '%j has no values',
    async (content, parse?) => {
      expect(await read(await file(content, parse))).toEqual({ values: defaults, errors: [] });
    },
  );

  it.each([
    [/shop\.conf, line 3: .*save it as UTF-8/, Buffer.from(json, 'latin1')],
    [/shop\.conf: .*UTF-16.*save it as UTF-8/, Buffer.from(`\ufeff${json}`, 'utf16le')],
    [/shop\.conf: .*UTF-16.*save it as UTF-8/, Buffer.from(`\ufeff${json}`, 'utf16le').swap16()],
    [/shop\.conf: .*UTF-16.*save it as UTF-8/, Buffer.from('maxItems: 20\n', 'utf16le'), yaml],
    [/shop\.conf, line 3: the syntax is wrong(?!.*sesame)/, '{\n"maxItems": 1\n"banner": "sesame"}'],
    [/shop\.conf, line 2: the syntax is wrong(?!.*sesame)/, 'maxItems: 1\nbanner: sesame: x\n', yaml],
    [/shop\.conf, line 2: maxItems: .*number/, '{\n"maxItems": "many"}'],
    [/shop\.conf: it must hold an object/, '[]'],
  ])('is refused with %s', async (message, content, parse?) => {
    await expect(file(content, parse).then(read)).rejects.toThrow(message);
  });

  it('with a misspelt key says where, and what was meant', async () => {
    const { errors } = await read(await file('open: yes\nmaxItmes: 20\n', yaml));
    expect(errors).toEqual([
      expect.stringMatching(/shop\.conf, line 2: maxItmes is not a key; did you mean maxItems\?/),
    ]);
  });

  it('with a name twice says where; a layer takes the last, and nothing is read for a publish', async () => {
    const message = /shop\.conf, line 3: maxItems is given again, which hides the one in line 2/;
    expect(await read(await file('{\n"maxItems": 1,\n"maxItems": 2}'))).toEqual({
      values: { ...defaults, maxItems: 2 },
      errors: [expect.stringMatching(message)],
    });
    await expect(readValues(join(folder, 'shop.conf'))).rejects.toThrow(message);
    await file('{"a": [{"b": 1}, {"b": 1,\n"b": 2}]}');
    await expect(readValues(join(folder, 'shop.conf'))).rejects.toThrow(/line 2: b is given again/);
  });

  it('with a member that the schema drops says where, but not of one that it converts', async () => {
    const db = z.object({ host: z.string(), port: z.number().default(1) });
    const errors: string[] = [];
    await using config = await openConfig({
      backend: memoryBackend(),
      namespace: 'shop',
      schemas: { db, replicas: z.array(db), cache: db.transform(({ host, port }) => ({ at: [host, port] })) },
      layers: [
        await file(
          '{"cache": {"host": "c", "port": 1},\n"db": {"host": "a",\n"prot": 5},\n"replicas": [\n{"host": "b", "prot": 5}]}',
        ),
      ],
      onError: ({ message }) => errors.push(message),
    });
    expect(config.get('db')).toEqual({ host: 'a', port: 1 });
    expect(errors).toEqual([
      expect.stringMatching(/shop\.conf, line 3: db\.prot is not in the schema/),
      expect.stringMatching(/shop\.conf, line 5: replicas\.0\.prot is not in the schema/),
    ]);
  });
});

describe('the environment', () => {
  const env = (values: Record<string, string>) => environmentLayer('SHOP_', values);

  it.each([
    ...['True', '1', 'yes', 'ON\r'].map((text) => [text, true] as const),
    ...['FALSE', '0', 'no', 'off'].map((text) => [text, false] as const),
  ])('reads %j as a switch, and as text where text is wanted', async (text, open) => {
    const { values } = await read(env({ SHOP_OPEN: text, SHOP_BANNER: text }));
    expect(values).toEqual({ ...defaults, open, banner: text.trim() });
  });

  it('takes an empty value for none, unless the key takes text', async () => {
    const layers = [
      await file('{"maxItems":20}'),
      env({ SHOP_MAX_ITEMS: '', SHOP_BANNER: '', SHOP_OPEN: '' }),
    ];
    expect(await read(...layers)).toEqual({ values: { ...defaults, maxItems: 20, banner: '' }, errors: [] });
  });

  it('names the variable that does not fit, or nearly names a key', async () => {
    await expect(read(env({ SHOP_OPEN: 'perhaps' }))).rejects.toThrow(/SHOP_OPEN: open: .*boolean/);
    const { errors } = await read(env({ SHOP_MAXITEMS: '1', SHOP_SERVICE_HOST: 'x' }));
    expect(errors).toEqual([
      expect.stringMatching(/SHOP_MAXITEMS is not a key; did you mean SHOP_MAX_ITEMS\?/),
    ]);
  });
});
