import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { isolated } from '@quorate/testing';
import { afterAll, describe, expect, test } from 'vitest';
import { GOLDEN, loadSaved, read, releases, storesOf, write } from '../releases/golden.js';

const redis = await isolated('redis');
afterAll(() => redis.stop());

describe.each(releases())('data of release %s', (release) => {
  const folder = join(GOLDEN, release);

  test('has a file for each store, and a store for each file', () => {
    expect(readdirSync(folder).sort()).toEqual(
      storesOf(release)
        .map(({ name }) => `${name}.json`)
        .sort(),
    );
  });

  test.for(storesOf(release))('$name opens whole and goes on', async (store) => {
    await read(store, loadSaved(folder, store), { redisUrl: redis.url });
  });
});

describe('with a driver that parses as little as it can', () => {
  const options = { redisUrl: redis.url, parsers: 'none' } as const;

  test.for(storesOf().filter(({ name }) => /-(postgres|mysql|sqlite)$/.test(name)))(
    '$name is written and read',
    async (store) => {
      await read(store, await write(store, options), options);
    },
  );
});
