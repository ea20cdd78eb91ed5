// @tier slow
import { createLocks } from '@quorate/distributed-lock';
import { etcdBackend } from '@quorate/distributed-lock/etcd';
import { randomId, type Runtime, systemRuntime } from '@quorate/runtime';
import { cuttingRelay, isolated, service } from '@quorate/testing';
import { Etcd3 } from 'etcd3';
import { once } from 'node:events';
import { it } from 'vitest';
import { KeepAlives } from '../../src/etcd/keep-alives.js';
import { Requests } from '../../src/etcd/requests.js';

/** Long timers never fire, so these locks never poll, renew or give up. */
const runtime: Runtime = {
  ...systemRuntime,
  setTimer: (delayMs, run, options) =>
    systemRuntime.setTimer(delayMs > 1_000 ? 600_000 : delayMs, run, options),
};
const unhurried = { runtime, leaseMs: 600_000, onError: () => undefined };

it.concurrent('renewals leave a member that has frozen', async ({ expect }) => {
  const url = await service('etcd');
  const members = await Promise.all([1, 2].map(() => cuttingRelay(url)));
  const client = new Etcd3({ hosts: members.map((member) => new URL(member.url).origin) });
  const locks = createLocks(etcdBackend({ client, timeoutMs: 2_000 }), {
    ...unhurried,
    runtime: systemRuntime,
  });
  const lease = await locks.acquire(randomId(systemRuntime));
  await lease.extend();
  // One of the two has the stream of keep-alives.
  for (const member of members) {
    member.freeze();
    await expect.poll(() => lease.extend(), { timeout: 120_000 }).toBeGreaterThan(0);
    member.thaw();
  }
  expect(await lease.release()).toBe('released');
  await locks.close();
  client.close();
  await Promise.all(members.map((member) => member.close()));
});

it.concurrent('a keep-alive fails when all its copies go to a frozen member', async ({ expect }) => {
  await using member = await cuttingRelay(await service('etcd'));
  const client = new Etcd3({ hosts: new URL(member.url).origin });
  const { ID } = await client.leaseClient.leaseGrant({ TTL: 600 });
  const requests = new Requests(systemRuntime, 2_000);
  requests.fit(1_000);
  const keepAlives = new KeepAlives(client.leaseClient, requests, systemRuntime);
  member.freeze();
  await expect(keepAlives.keep(ID)).rejects.toThrow('etcd did not answer a keep-alive within 2000 ms');
  member.thaw();
  await expect.poll(() => keepAlives.keep(ID)).toBe(600);
  keepAlives.close();
  client.close();
});

it.concurrent('a lock is handed over without a poll after the token has ended', async ({ expect }) => {
  await using server = await isolated('etcd');
  const setup = new Etcd3({ hosts: server.url });
  await setup.user('root').create('test');
  await setup.role('root').create();
  await setup.user('root').addRole('root');
  await setup.auth.authEnable();
  const client = new Etcd3({ hosts: server.url, auth: { username: 'root', password: 'test' } });
  const locks = createLocks(etcdBackend({ client }), unhurried);
  const waitFor = async (key: string) => {
    const held = await locks.acquire(key);
    const next = locks.acquire(key);
    await expect.poll(async () => (await locks.inspect(key)).waiting).toBe(1);
    return async () => {
      await held.release();
      return (await next).release();
    };
  };
  const before = await waitFor('before');
  // This ends all tokens of the user.
  await client.user('root').setPassword('test');
  const after = await waitFor('after');
  expect([await after(), await before()]).toEqual(['released', 'released']);
  await locks.close();
  for (const one of [setup, client]) one.close();
});

it.concurrent('an etcd that comes back with a lower revision repeats no fence', async ({ expect }) => {
  await using empty = await isolated('etcd');
  const [original, restored] = [new Etcd3({ hosts: await service('etcd') }), new Etcd3({ hosts: empty.url })];
  // A client whose server is swapped under it.
  let current = original;
  const follow = <Name extends 'kv' | 'leaseClient'>(name: Name): Etcd3[Name] =>
    new Proxy(original[name], { get: (_, member): unknown => Reflect.get(current[name], member) });
  const client = { kv: follow('kv'), leaseClient: follow('leaseClient'), watch: () => current.watch() };
  const key = randomId(systemRuntime);
  const locks = createLocks(etcdBackend({ client }), unhurried);
  for (let round = 0; round < 5; round++) await locks.using(key, () => undefined);
  const forgotten = await locks.acquire(key);
  const lost = once(forgotten.signal, 'abort');
  current = restored;
  await expect(forgotten.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' });
  await lost;
  await expect(locks.acquire(key)).rejects.toThrow(/etcd went back from revision \d+ to 2.*--bump-revision/);
  await expect.poll(() => locks.inspect(key)).toEqual({ holders: [], waiting: 0 });
  await locks.close();
  for (const one of [original, restored]) one.close();
});
