// @tier night
import { configHandler, grantAccess } from '@quorate/config-and-naming/http';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { backendAt, createTables, instance, listen } from './harness/configuration.js';
import { procedure } from './harness/page.js';
import { database } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/config-and-naming/configuration.md#try-a-value-on-some-instances');
const schemas = { limit: z.number().default(1), banner: z.string().default('') };
const SIZE = 20;

it('an instance that has the new value keeps it until the operator goes back', async () => {
  const url = await database();
  await createTables(url);
  const backend = backendAt(url);
  const { config: admin } = await instance(backendAt(url), { schemas });
  await admin.publish({ limit: 100 });
  const env = {
    QUORATE_CONFIG_URL: (await listen(configHandler({ backend, configs: [admin] }))).url,
    QUORATE_CONFIG_TOKEN: await grantAccess(backend, {
      name: 'ada',
      role: 'publisher',
      namespaces: ['shop'],
    }),
  };
  const start = async (at) => (await instance(backend, { schemas, instance: { id: `shop-${at}` } })).config;
  const fleet = await Promise.all(Array.from({ length: SIZE }, (_, at) => start(at)));

  // The values with which each instance has answered, without repetitions.
  const answers = fleet.map((): unknown[] => []);
  const requests = traffic(() => {
    for (const [at, config] of fleet.entries())
      if (answers[at].at(-1) !== config.get('limit')) answers[at].push(config.get('limit'));
  });
  /** Waits for the newest release, and returns the instances that have the new value. */
  async function sample() {
    const [{ version }] = await admin.history();
    await until('the release', () => fleet.every(({ status }) => status.version === version));
    await requests.more(4);
    return [...fleet.keys()].filter((at) => fleet[at].get('limit') === 20);
  }
  /** The version that the operator's last command has printed. */
  let printed = '';
  const attempt = (part) => {
    const example = { widen: '--if-version 8', promote: '--if-version 9' }[part];
    return page.attempt(part, { env, replace: example ? { [example]: `--if-version ${printed}` } : {} });
  };
  async function run(part) {
    const { code, text } = await attempt(part);
    expect(code, text).toBe(0);
    printed = /^version: (\d+)/m.exec(text)[1];
    return sample();
  }

  expect(await page.run('config get', { env })).toMatch(/limit\W+100/);
  const tenth = await run('--share 0.1');
  expect(tenth).not.toEqual([]);

  // Mishap: all instances restart during the trial, and the operator repeats the command.
  for (const [at, before] of fleet.entries()) {
    fleet[at] = await start(at);
    await before.close();
  }
  expect(await run('--share 0.1')).toEqual(tenth);

  const half = await run('widen');
  expect(half.length).toBeGreaterThan(tenth.length);
  expect(half.length).toBeLessThan(SIZE);
  const { version: widened } = fleet[0].status;
  await admin.publish({ banner: 'Sale!' });
  expect((await attempt('promote')).text).toContain('CONFIG_CONFLICT');
  printed = /^version (\d+)/.exec(await page.run('config history', { env }))[1];
  await run('promote');
  expect((await attempt('promote')).text).toContain('CONFIG_NO_TRIAL');
  expect(await page.run('config get', { env })).toMatch(/^limit\W+20$/);
  expect(answers).toEqual(fleet.map(() => [100, 20]));

  expect(await run('--value 100')).toEqual([]);
  expect(fleet.map((config) => config.get('banner'))).toEqual(fleet.map(() => 'Sale!'));

  // A rollback brings the trial back, and undoes the other key.
  await admin.rollback(widened);
  expect([await sample(), fleet[0].get('banner')]).toEqual([half, '']);
  expect(await run('abort')).toEqual([]);

  // Somebody else puts another value on trial, and the operator does not spread it.
  await run('--share 0.1');
  await admin.publish({ limit: 5 }, { to: { share: 0.1 } });
  for (const part of ['widen', 'promote']) expect((await attempt(part)).text).toContain('CONFIG_CONFLICT');
  expect(await admin.trials()).toMatchObject([{ values: { limit: 5 }, to: { share: 0.1 } }]);
  await requests.stop();
  expect(requests.failed).toEqual([]);
});
