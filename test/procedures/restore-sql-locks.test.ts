// @tier night
import { createLocks } from 'quorate/distributed-lock';
import { sessionLockBackend } from 'quorate/distributed-lock/postgres';
import { expect, it } from 'vitest';
import { guardedResource } from './harness/fences.js';
import { procedure } from './harness/page.js';
import { backup, database, replica, sql } from './harness/servers.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/distributed-lock/outages.md#restore-a-database-with-locks');

it.each(['lease rows', 'session locks'])('the fences of %s keep rising through a restore', async (kind) => {
  const url = await database();
  const resource = guardedResource();
  const raise = () => page.program('raiseFences', { env: { DATABASE_URL: url } });
  const isRaised = async () => Number((await sql(url, page.sql('quorate_lock_floor')))[0].age) < 600;
  async function start() {
    const { q, stop } = await replica(url, { schema: 'quorate' });
    const locks = kind === 'lease rows' ? q.locks : createLocks(sessionLockBackend(q.db));
    return { locks, stop: () => locks.close().then(stop) };
  }

  let services = [await start(), await start()];
  const callers = [0, 1].map((at) => traffic(() => resource.use(services[at]?.locks)));
  const more = () => Promise.all(callers.map((requests) => requests.more()));
  await more();
  const saved = await backup(url);
  await more();

  await Promise.all(callers.map((requests) => requests.pause()));
  for (const { stop } of services) await stop();
  await saved.restore();
  await raise();

  // Mishap: the restore is repeated after the fences were raised. The page's check shows it.
  await saved.restore();
  expect(await isRaised()).toBe(false);
  await raise();
  expect(await isRaised()).toBe(true);

  services = [await start(), await start()];
  await Promise.all(callers.map((requests) => requests.resume()));
  await more();

  await Promise.all(callers.map((requests) => requests.stop()));
  for (const { stop } of services) await stop();
  resource.expectClean();
  expect(callers.flatMap(({ failed }) => failed)).toEqual([]);
});
