import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { once, runCoordinator } from '@quorate/distributed-lock/cron';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redlockBackend } from '@quorate/distributed-lock/redlock';
import { systemRuntime } from '@quorate/runtime';
import { type Instance, isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { scripts } from '../../src/redis/scripts.js';

let servers: Instance[] = [];
const opened: Redis[] = [];
/** Each server by itself. */
let voters: [LockBackend, LockBackend, LockBackend];

beforeAll(async () => {
  servers = await Promise.all([1, 2, 3].map(() => isolated('redis')));
  voters = connect().map((client) => redisBackend(client)) as typeof voters;
});
afterAll(async () => {
  for (const client of opened) client.disconnect();
  await Promise.all(servers.map((server) => server.stop()));
});

function connect(): [Redis, Redis, Redis] {
  const clients = servers.map(({ url }) => new Redis(url));
  opened.push(...clients);
  return clients as [Redis, Redis, Redis];
}

const patient = { nodeTimeoutMs: 60_000 };
const none = { changed: () => undefined, lost: () => undefined };
const call = { signal: new AbortController().signal };
const request = (key: string, owner: string) =>
  ({ key, owner, mode: 'exclusive', permits: 1, total: 1, leaseMs: 600_000, wait: false }) as const;
const votesOf = (key: string): Promise<string[]> =>
  Promise.all(
    voters.map(async (voter) => {
      const { holders = [] } = (await voter.inspect?.(key, call)) ?? {};
      return holders.map(({ owner, mode }) => `${owner} ${mode}`).join();
    }),
  );

/** Grants a claim on all servers, and then removes its vote from the last, as a restart does. */
async function heldOnTwo(backend: LockBackend, key: string): Promise<ReturnType<typeof request>> {
  const claim = request(key, 'me');
  await backend.claim(claim, call, none);
  await expect.poll(() => votesOf(key)).toEqual(Array(3).fill('me exclusive'));
  await voters[2].release(claim, call);
  return claim;
}

it.each(['exclusive', 'shared'] as const)(
  'a lock that is %s outlives servers that forget it in turn',
  async (mode) => {
    const clients = connect();
    await using locks = createLocks(redlockBackend(clients, patient), { leaseMs: 600_000 });
    const lease = await (mode === 'shared' ? locks.rw(mode).read() : locks.acquire(mode));
    const everywhere = Array(3).fill(`${lease.owner} ${mode}`);
    await expect.poll(() => votesOf(mode)).toEqual(everywhere);
    for (const client of clients) {
      await client.flushall();
      await client.script('FLUSH');
      await lease.extend();
      await expect.poll(() => votesOf(mode)).toEqual(everywhere);
    }
    expect(await lease.release()).toBe('released');
  },
);

it('a renewal takes no vote from a rival, and none without a majority', async () => {
  const clients = connect();
  const backend = redlockBackend(clients, patient);
  const renew = async (key: string): Promise<string> => {
    const claim = request(key, 'me');
    const { state } = await backend.renew(claim, claim.leaseMs, call);
    // A renewal and a regain take two commands each if the server lacks their scripts.
    for (let trip = 0; trip < 5; trip++) await Promise.all(clients.map((client) => client.ping()));
    return state;
  };
  await heldOnTwo(backend, 'rival');
  await voters[2].claim(request('rival', 'other'), call, none);
  expect(await renew('rival')).toBe('held');
  expect(await votesOf('rival')).toEqual(['me exclusive', 'me exclusive', 'other exclusive']);
  await voters[1].release(await heldOnTwo(backend, 'lost'), call);
  expect(await renew('lost')).toBe('lost');
  expect(await votesOf('lost')).toEqual(['me exclusive', '', '']);
  await backend.close();
});

it('a claim that a restarted server did not know is not sent again after it was given back', async () => {
  const clients = connect();
  for (const voter of voters.slice(0, 2)) await voter.claim(request('stray', 'other'), call, none);
  await clients[2].script('FLUSH');
  await clients[2].script('LOAD', scripts.release.text);
  await servers[2]?.pause();
  const answer = await redlockBackend(clients, patient).claim(request('stray', 'me'), call, none);
  await servers[2]?.resume();
  for (let trip = 0; trip < 5; trip++) await clients[2].ping();
  expect([answer.state, (await votesOf('stray'))[2]]).toEqual(['busy', '']);
});

it('a server that answers a renewal after the release is not asked for its vote', async () => {
  const clients = connect();
  const backend = redlockBackend(clients, patient);
  const claim = await heldOnTwo(backend, 'released');
  await servers[2]?.pause();
  expect(await backend.renew(claim, claim.leaseMs, call)).toMatchObject({ state: 'held' });
  expect(await backend.release(claim, call)).toBe('released');
  await servers[2]?.resume();
  for (let trip = 0; trip < 5; trip++) await clients[2].ping();
  expect(await votesOf('released')).toEqual(['', '', '']);
});

it('a server refuses a regain that arrives after its deadline', async () => {
  const [client] = connect();
  const regain = (untilMs: number): Promise<unknown> =>
    client.eval(scripts.regain.text, 1, 'late', 'me', 600_000, 'e', untilMs);
  const serverMs = Number(await client.eval(scripts.renewVote.text, 1, 'late', 'me', 600_000));
  expect([await regain(serverMs - 1), await client.exists('late')]).toEqual([0, 0]);
  expect(await regain(serverMs + 600_000)).toBe(1);
});

/** Gives the votes of the first two servers to two claims, so that nobody has a majority. */
async function tie(key: string): Promise<void> {
  await voters[0].claim(request(key, 'first'), call, none);
  await voters[1].claim(request(key, 'second'), call, none);
}

const claimsOn = (client: Redis): (() => number) => {
  const sent = vi.spyOn(client, 'evalsha');
  return () => sent.mock.calls.filter(([digest]) => digest === scripts.claim.digest).length;
};

it.each(['once', 'node-cron'])('a tick of %s runs after a tied vote', async (kind) => {
  const clients = connect();
  const key = `cron/${kind}`;
  await tie(key);
  // The first rival gives its vote back as the second vote begins. The clock stands still, so there is time for that.
  const [evalsha, claims] = [clients[0].evalsha.bind(clients[0]), { count: 0 }];
  clients[0].evalsha = ((...args: [string, number]) => {
    if (args[0] === scripts.claim.digest && ++claims.count === 2)
      void clients[0].hdel(`quorate:lock:{${key}}`, 'first');
    return evalsha(...args);
  }) as Redis['evalsha'];
  const runtime = { ...systemRuntime, monotonic: () => 0 };
  await using locks = createLocks(redlockBackend(clients, { ...patient, runtime }), { leaseMs: 600_000 });
  const ran = kind === 'once' ? once(locks, key, () => true) : runCoordinator(locks).shouldRun(kind, 30_000);
  expect([await ran, claims.count]).toEqual([true, 2]);
});

it('a tick that somebody holds is refused after one vote, also while a server is frozen', async () => {
  const clients = connect();
  const claims = claimsOn(clients[0]);
  for (const voter of voters.slice(0, 2)) await voter.claim(request('held', 'winner'), call, none);
  const onError = vi.fn();
  await using locks = createLocks(redlockBackend(clients, patient), { leaseMs: 600_000, onError });
  await servers[2]?.pause();
  const ran = await once(locks, 'held', () => true);
  await servers[2]?.resume();
  expect([ran, claims(), onError.mock.calls]).toEqual([undefined, 1, []]);
});

it('a tie that outlasts half of atLeastMs is reported, and a majority after that is given back', async () => {
  const clients = connect();
  await tie('late');
  let nowMs = 0;
  const [evalsha, claims] = [clients[0].evalsha.bind(clients[0]), { count: 0 }];
  clients[0].evalsha = ((...args: [string, number]) => {
    if (args[0] === scripts.claim.digest && ++claims.count === 2) {
      void clients[0].hdel('quorate:lock:{late}', 'first');
      nowMs = 2_500;
    }
    return evalsha(...args);
  }) as Redis['evalsha'];
  const runtime = { ...systemRuntime, monotonic: () => nowMs };
  const causes: unknown[] = [];
  await using locks = createLocks(redlockBackend(clients, { ...patient, runtime }), {
    leaseMs: 600_000,
    onError: ({ cause }) => causes.push(cause),
  });
  expect([await once(locks, 'late', () => true), claims.count]).toEqual([undefined, 2]);
  expect(causes).toMatchObject([{ code: 'QUORATE_LOCK_TIED' }]);
  await expect.poll(() => votesOf('late')).toEqual(['', 'second exclusive', '']);
});
