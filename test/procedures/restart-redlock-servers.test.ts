// @tier night
import { sleep, systemRuntime } from '@quorate/runtime';
import { Redis } from 'ioredis';
import { createLocks } from 'quorate/distributed-lock';
import { redlockBackend } from 'quorate/distributed-lock/redlock';
import { expect, it, onTestFinished } from 'vitest';
import { guardedResource } from './harness/fences.js';
import { procedure } from './harness/page.js';
import { server } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/distributed-lock/redis.md#restart-redlocks-servers');
/** That of the page's example. */
const LEASE_MS = 10_000;

it('a held lock outlives the restart of all servers in turn, and no request fails', async () => {
  const servers = await Promise.all([1, 2, 3].map(() => server('redis')));
  const services = [1, 2].map(() => {
    const clients = servers.map(({ url }) =>
      new Redis(url, { socketTimeout: 5_000 }).on('error', () => undefined),
    );
    const locks = createLocks(redlockBackend(clients), { leaseMs: LEASE_MS, onError: () => undefined });
    onTestFinished(async () => {
      await locks.close();
      for (const client of clients) client.disconnect();
    });
    return { clients, locks };
  });
  const resource = guardedResource();
  const [holder, rival] = services as [(typeof services)[0], (typeof services)[0]];
  const leader = await holder.locks.acquire('leader');
  const callers = [
    ...services.map(({ locks }) => traffic(() => resource.use(locks))),
    traffic(async () => expect(await rival.locks.tryAcquire('leader')).toBeUndefined()),
  ];
  await Promise.all(callers.map((requests) => requests.more()));

  for (const [at, one] of servers.entries()) {
    // Mishap: the second server stops again right after its start.
    for (let starts = at === 1 ? 2 : 1; starts > 0; starts--) {
      await one.kill();
      await sleep(systemRuntime, LEASE_MS + 100);
      await one.restart();
    }
    await until('the services are connected', () =>
      services.every(({ clients }) => clients[at]?.status === 'ready'),
    );
    await sleep(systemRuntime, LEASE_MS);
    const use = {
      env: { REDIS_URL: one.url },
      scope: { console: { log: () => undefined } },
      result: 'holders',
    };
    const holders = async () => (await page.program('inspect', use)) as { owner: string }[];
    // As the page says, it may take another lease: a rival's failed claim can keep the vote for one.
    if ((await holders())[0]?.owner !== leader.owner) await sleep(systemRuntime, LEASE_MS);
    expect(await holders()).toMatchObject([{ owner: leader.owner }]);
  }

  await Promise.all(callers.map((requests) => requests.stop()));
  expect(leader.held).toBe(true);
  resource.expectClean();
  expect(callers.flatMap(({ failed }) => failed)).toEqual([]);
});
