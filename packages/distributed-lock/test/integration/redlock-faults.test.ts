// @tier slow
import { createLocks, type Locks, type LocksOptions } from '@quorate/distributed-lock';
import { checkLockHistory, LockHistory } from '@quorate/distributed-lock/conformance';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redlockBackend, redlockCapabilities, type RedlockOptions } from '@quorate/distributed-lock/redlock';
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { type Instance, isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { holderFaults } from './holder-faults.js';
import { SeveringProxy } from './severing-proxy.js';

let servers: Instance[] = [];
const clients = new Set<Redis>();
const made = new Set<Locks>();

beforeAll(async () => {
  servers = await Promise.all([1, 2, 3].map(() => isolated('redis')));
});
afterAll(async () => {
  await Promise.all(servers.map((server) => server.stop()));
});
afterEach(async () => {
  await Promise.all([...made].map((locks) => locks.close()));
  for (const one of clients) one.disconnect();
  made.clear();
  clients.clear();
});

function connect(ports = servers.map(({ port }) => port)): Redis[] {
  return ports.map((port) => {
    const one = new Redis(port, '127.0.0.1', { retryStrategy: () => 20 });
    one.on('error', () => undefined);
    clients.add(one);
    return one;
  });
}

function locksOf(
  { prefix, nodeTimeoutMs = 10_000, ...options }: LocksOptions & RedlockOptions = {},
  history?: LockHistory,
  over = connect(),
): Locks {
  const backend = redlockBackend(over, { prefix, nodeTimeoutMs, runtime: options.runtime });
  const locks = createLocks(history?.backend(backend) ?? backend, options);
  made.add(locks);
  return locks;
}

const none = { changed: () => undefined, lost: () => undefined };
const call = { signal: new AbortController().signal, waitMs: 0 };
const request = (key: string, owner: string) =>
  ({ key, owner, mode: 'exclusive', permits: 1, total: 1, leaseMs: 600_000, wait: false }) as const;

/** Waits until every server has so many holders: a call returns when a majority has answered. */
async function everywhere(key: string, holders: number): Promise<void> {
  for (const client of connect()) {
    const node = redisBackend(client);
    await expect
      .poll(() => node.inspect?.(key, call))
      .toMatchObject({ holders: { length: holders }, waiting: 0 });
    await node.close();
  }
}

it('a tied vote settles, and leaves nothing behind', async () => {
  // Each of the three claims has one server, and none can get a majority.
  const votes = connect().map((client) => redisBackend(client));
  for (const [index, vote] of votes.entries())
    expect(await vote.claim(request('tied', `voter-${String(index)}`), call, none)).toMatchObject({
      state: 'granted',
    });
  const late = redlockBackend(connect(), { nodeTimeoutMs: 10_000 });
  expect(await late.claim(request('tied', 'late'), call, none)).toEqual({ state: 'busy' });
  expect(await votes[0]?.release({ key: 'tied', owner: 'voter-0' }, call)).toBe('released');
  // It gets one vote of three, and gives it back.
  expect(await late.claim(request('tied', 'late'), call, none)).toEqual({ state: 'busy' });
  // It does not wait for that where a server answered after the vote was decided.
  await expect.poll(() => votes[0]?.inspect?.('tied', call)).toEqual({ holders: [], waiting: 0 });
  expect(await votes[1]?.release({ key: 'tied', owner: 'voter-1' }, call)).toBe('released');
  expect(await late.claim(request('tied', 'late'), call, none)).toMatchObject({ state: 'granted' });
  await Promise.all([late, ...votes].map((backend) => backend.close()));
});

it('many concurrent claims are all granted, one at a time', async () => {
  const history = new LockHistory();
  const all = Array.from({ length: 8 }, () => locksOf({ backoff: { minMs: 5, maxMs: 100 } }, history));
  await Promise.all(
    all.map(async (locks) => {
      for (let round = 0; round < 4; round++) {
        await locks.using('contended', (_, lease) => {
          history.entered(lease);
          history.left(lease);
        });
      }
    }),
  );
  expect(checkLockHistory(history.events, redlockCapabilities)).toEqual([]);
  expect(history.events.filter(({ type }) => type === 'entered')).toHaveLength(32);
});

it('a lock whose lease is over when the answers are in is undone, never returned', async () => {
  let aheadMs = 0;
  const runtime: Runtime = { ...systemRuntime, monotonic: () => systemRuntime.monotonic() + aheadMs };
  const backend = redlockBackend(connect(), { nodeTimeoutMs: 60_000, runtime });
  const [first, ...slow] = servers;
  await backend.claim(request('warm', 'me'), call, none);
  for (const server of slow) await server.pause();
  const claim = backend.claim(request('slow', 'me'), call, none);
  const outcome = expect(claim).rejects.toThrow(/longer than the lease/);
  aheadMs = 600_001;
  for (const server of slow) await server.resume();
  await outcome;
  await everywhere('slow', 0);
  expect(first).toBeDefined();
  await backend.close();
});

it('an attempt that was given up takes no votes from the one that took its place', async () => {
  let aheadMs = 0;
  const runtime: Runtime = { ...systemRuntime, monotonic: () => systemRuntime.monotonic() + aheadMs };
  const backend = redlockBackend(connect(), { nodeTimeoutMs: 60_000, runtime });
  const claim = request('again', 'me');
  const limit = new AbortController();
  const first = backend.claim(claim, { signal: limit.signal }, none);
  aheadMs = 600_001;
  limit.abort();
  const second = backend.claim(claim, call, none);
  await expect(first).rejects.toThrow(/longer than the lease/);
  expect(await second).toMatchObject({ state: 'granted' });
  expect(await backend.renew(claim, claim.leaseMs, call)).toMatchObject({ state: 'held' });
  await backend.close();
});

it('a vote that is given back late, since the server lacks the script, is not that of the next attempt', async () => {
  const clients = connect();
  const [first, second, third] = clients.map((client) => redisBackend(client));
  const slow = servers[2] ?? expect.fail('there are three servers');
  await clients[2]?.script('FLUSH');
  await third?.claim(request('knows the claim', 'other'), call, none);
  for (const node of [first, second]) await node?.claim(request('late', 'other'), call, none);
  const backend = redlockBackend(clients, { nodeTimeoutMs: 60_000 });
  const claim = request('late', 'me');
  await slow.pause();
  expect(await backend.claim(claim, call, none)).toEqual({ state: 'busy' });
  await first?.release(request('late', 'other'), call);
  const again = backend.claim(claim, call, none);
  await slow.resume();
  expect(await again).toMatchObject({ state: 'granted' });
  expect(await backend.renew(claim, claim.leaseMs, call)).toMatchObject({ state: 'held' });
  for (const one of [backend, first, second, third]) await one?.close();
});

it('a lock that is taken is busy, not an error, while a server is down and another is slow to say so', async () => {
  const [first, , third] = servers as [Instance, Instance, Instance];
  const locks = locksOf({ leaseMs: 30_000, nodeTimeoutMs: 60_000 });
  const backend = redlockBackend(connect(), { nodeTimeoutMs: 60_000 });
  const lease = await locks.acquire('taken');
  await everywhere('taken', 1);
  await first.kill();
  await third.pause();
  const claim = backend.claim(request('taken', 'late'), call, none);
  // The server that is down and the one that answers have been heard by now; the claim waits for the third.
  const [, live] = connect() as [Redis, Redis, Redis];
  await redisBackend(live).inspect?.('taken', call);
  await third.resume();
  expect(await claim).toEqual({ state: 'busy' });
  expect(await lease.release()).toBe('released');
  await backend.close();
  await first.restart();
});

it('works with one server of three down, frozen or empty, and names the servers if two are down', async () => {
  const [first, second, third] = servers as [Instance, Instance, Instance];
  const over = connect();
  const locks = locksOf({ leaseMs: 60_000, attempts: 2 }, undefined, over);
  const hasty = locksOf({ leaseMs: 15_000, attempts: 2, nodeTimeoutMs: 200 }, undefined, over);
  const connected = (): Promise<void> =>
    expect.poll(() => over.map(({ status }) => status)).toEqual(['ready', 'ready', 'ready']);
  const lease = await locks.acquire('kept');
  await everywhere('kept', 1);
  await first.kill();
  expect(await lease.extend()).toBeGreaterThan(0);
  await (await locks.acquire('one down')).release();
  await first.restart();
  await connected();
  expect(await locks.tryAcquire('kept')).toBeUndefined();
  await second.pause();
  await (await locks.acquire('one frozen')).release();
  await third.kill();
  await expect(hasty.acquire('two away')).rejects.toMatchObject({
    code: 'LOCK_BACKEND',
    message: expect.stringContaining(`127.0.0.1:${String(third.port)}`) as string,
  });
  await second.resume();
  await third.restart();
  await connected();
  const late = await locks.acquire('two away', { waitMs: 20_000 });
  expect(await late.release()).toBe('released');
});

it.each([1, 2, 3])(
  'a reply that %i of three lose does not block its own retry, and of a release it is no loss',
  async (count) => {
    const proxies = await Promise.all(servers.map(({ port }) => SeveringProxy.to(port)));
    const key = `lost-${String(count)}`;
    const sever = (): Promise<unknown> =>
      Promise.all(proxies.slice(0, count).map((proxy) => proxy.sever(key)));
    const over = connect(proxies.map(({ port }) => port));
    const locks = locksOf({ leaseMs: 10_000 }, undefined, over);
    await (await locks.acquire('warm')).release();
    let severed = sever();
    const lease = await locks.acquire(key);
    await severed;
    expect((await locks.inspect(key)).holders).toMatchObject([{ owner: lease.owner }]);
    // Without a connection nothing is sent, and a vote ends with its lease.
    await expect.poll(() => over.map(({ status }) => status)).toEqual(['ready', 'ready', 'ready']);
    severed = sever();
    expect(await lease.release()).toBe('released');
    await severed;
    // The servers themselves have nothing left either.
    await everywhere(key, 0);
    await Promise.all(proxies.map((proxy) => proxy[Symbol.asyncDispose]()));
  },
);

holderFaults(() => ({
  backend: 'redlock',
  url: servers.map(({ url }) => url).join(' '),
  connect: () => redlockBackend(connect(), { nodeTimeoutMs: 10_000 }),
}));
