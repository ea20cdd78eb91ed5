// @tier night
import { configHandler, grantAccess, revokeAccess } from '@quorate/config-and-naming/http';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { startProxy } from '../chaos/proxy.js';
import { backendAt, createTables, instance, listen } from './harness/configuration.js';
import { procedure } from './harness/page.js';
import { backup, database, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const restoring = procedure('docs/config-and-naming/failures.md#restore-the-store');
const refilling = procedure('docs/config-and-naming/failures.md#refill-an-emptied-store');
const schemas = { limit: z.number().default(1), banner: z.string().default('') };

/** Two services under traffic, whose `limit` has changed since the backup. Bob has lost his access since then, and Ada has got hers. */
async function shop() {
  const url = await database();
  await createTables(url);
  const proxy = await startProxy(Number(new URL(url).port));
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  const backend = backendAt(Object.assign(new URL(url), { port: proxy.port }).href);
  const { config } = await instance(backend, { schemas });
  const grant = (name, at = backend) => grantAccess(at, { name, role: 'reader', namespaces: ['shop'] });
  await config.publish({ limit: 100, banner: 'Welcome' });
  const bob = await grant('bob');
  const saved = await backup(url);
  await config.publish({ limit: 20, banner: 'Sale!' });
  await revokeAccess(backend, 'bob');
  const ada = await grant('ada');
  await config.close();

  const fleet = [await instance(backend, { schemas }), await instance(backend, { schemas })];
  const requests = traffic((n) => expect(fleet[n % 2].config.get('limit')).toBe(20));
  const api = await listen(configHandler({ backend }));
  const hasAccess = async (token) =>
    (await fetch(`${api.url}/config/shop`, { headers: { authorization: `Bearer ${token}` } })).ok;
  const allShow = (banner) =>
    until(`the banner ${banner}`, () =>
      fleet.every((one) => one.config.get('banner') === banner && one.config.health().status === 'working'),
    );
  const allReport = (text) => until(text, () => fleet.every(({ errors }) => errors.join().includes(text)));
  await requests.more();
  return { url, proxy, saved, fleet, requests, grant, hasAccess, allShow, allReport, ada, bob };
}

it('no request sees an older value of a store that is repaired before the services reach it', async () => {
  const { url, proxy, saved, fleet, requests, grant, hasAccess, allShow, allReport, ada, bob } = await shop();
  proxy.leadTo(undefined);
  // Mishap: the operator overlooks the banner.
  const values = { limit: fleet[0].config.get('limit') };
  await saved.restore();
  await requests.more(60);

  const backend = backendAt(url);
  const { config } = await instance(backend, { schemas });
  await restoring.program('revokeAccess', { scope: { config, backend, values } });
  const adasNew = await grant('ada', backend);
  proxy.leadTo(Number(new URL(url).port));

  await allReport('publish again what is missing (keys that differ: banner)');
  await allShow('Welcome');
  await config.publish({ banner: 'Sale!' });
  await allShow('Sale!');
  expect(await Promise.all([bob, ada, adasNew].map(hasAccess))).toEqual([false, false, true]);
  await requests.more();
  await requests.stop();
  expect(requests.failed).toEqual([]);
});

it.each(['stays empty', 'is used again'])('one service refills a store that %s', async (state) => {
  const { url, fleet, requests, grant, hasAccess, allShow, allReport, ada } = await shop();
  await sql(url, 'drop schema public cascade; create schema public');
  await createTables(url);
  await allReport("reconcile('service') writes them back");

  // Mishap: an instance starts meanwhile, with its defaults. It may even publish.
  const { config: early } = await instance(backendAt(url), { schemas });
  expect(early.get('limit')).toBe(1);
  if (state === 'is used again') {
    await early.publish({ banner: 'Hello' });
    await allReport('another history');
  }

  await refilling.program('reconcile', { scope: { config: fleet[0].config } });
  expect(await Promise.all([ada, await grant('ada')].map(hasAccess))).toEqual([false, true]);
  await allShow('Sale!');
  await until('the early instance follows', () => early.get('limit') === 20);
  const { config: late } = await instance(backendAt(url), { schemas });
  expect([late.get('limit'), late.get('banner')]).toEqual([20, 'Sale!']);
  const replaced = (await late.history()).some(({ values }) => values['banner'] === 'Hello');
  expect(replaced).toBe(state === 'is used again');
  await requests.stop();
  expect(requests.failed).toEqual([]);
});
