// @tier slow
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isolated } from '@quorate/testing';
import { afterAll, describe, expect, test } from 'vitest';
import { LAST_VERSION } from '../../scripts/releases.ts';
import type { Surface } from '../../scripts/surface/model.ts';
import type { Facts } from '../releases/answers/answers.js';
import { GOLDEN, loadSaved, read, releases, storesOf, write } from '../releases/golden.js';
import { mongodbStores } from '../releases/stores/mongodb.js';
import { mongoServiceStore } from '../releases/stores/mongodb-service.js';

const redis = await isolated('redis', { settings: { appendonly: 'yes', appendfsync: 'no' } });
afterAll(() => redis.stop());

/** The oldest data passes through every migration, and the newest two have every store. The job `upgrade/stored-data` opens all. */
function isOpened(release: string): boolean {
  const format = Number.parseInt(release);
  return process.env['TEST_TIER'] !== 'slow' || format === 1 || format >= releases().length - 1;
}

describe.each(releases())('data of release %s', (release) => {
  const folder = join(GOLDEN, release);

  test('has a file for each store, and a store for each file', () => {
    expect(readdirSync(folder).sort()).toEqual(
      storesOf(release)
        .map(({ name }) => `${name}.json`)
        .sort(),
    );
  });

  test.for(isOpened(release) ? storesOf(release) : [])('$name opens whole and goes on', async (store) => {
    await read(store, loadSaved(folder, store), { redisUrl: redis.url });
  });
});

test('every command that the last release offered with --json has a golden answer', () => {
  // These run until they are interrupted.
  const endless = ['quorate inspect', 'quorate-config watch', 'quorate-naming watch'];
  const calls = releases().flatMap((release) =>
    storesOf(release)
      .filter(({ name }) => name.startsWith('answers-of-'))
      .flatMap((store) => Object.keys(loadSaved(join(GOLDEN, release), store).note as Facts)),
  );
  const record = join(import.meta.dirname, `../../api/releases/${LAST_VERSION}.json`);
  const missing = Object.values((JSON.parse(readFileSync(record, 'utf8')) as Surface).commands)
    .flatMap((commands) => Object.keys(commands).filter((name) => commands[name]?.['--json'] !== undefined))
    .filter((name) => !endless.includes(name) && !calls.some((call) => call.startsWith(`${name} `)));
  expect(missing).toEqual([]);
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

test.for([
  mongoServiceStore,
  ...mongodbStores,
  ...storesOf().filter(({ name }) =>
    [
      'replica-restored-log',
      'replica-pruned-origin',
      'saga-state-mongodb',
      'schedules-mongodb',
      'copy-null-marks',
      'copy-look-back',
      'locks-pinned-redis',
      'call-incarnations-mongodb',
      'deleted-tasks-mongodb',
      'task-queues-mongodb',
      'task-changes-mongodb',
      'task-waits-mongodb',
    ].includes(name),
  ),
])('$name is written, restored elsewhere and read', async (store) => {
  const options = { redisUrl: redis.url };
  await read(store, await write(store, options), options);
});
