// One way to take a lock, in a process of its own. Started by ../redis.ts, which tells it what to do.
import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redlockBackend } from '@quorate/distributed-lock/redlock';
import { sleep, systemRuntime } from '@quorate/runtime';
import { Redis } from 'ioredis';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { lockName, scripts } from '../../src/redis/scripts.js';
import { Mutex, Redlock4, Redlock5 } from '../peers.js';
import { serve } from '../serve.js';

/** Takes a lock, and resolves with the function that releases it. */
type Acquire = (key: string) => Promise<() => Promise<unknown>>;

/** All contenders. */
export type RedisContender =
  | 'raw: SET NX PX, EVALSHA'
  | 'raw, once more'
  | 'the commands of /redis alone'
  | 'quorate /redis'
  | 'redis-semaphore 6.0'
  | 'redlock 4.2'
  | 'redlock 5 beta'
  | 'quorate /redlock, 3 servers'
  | 'redlock 4.2, 3 servers';

/** Makes this many waiters queue behind a holder, and pass the lock from hand to hand. */
export interface Queue {
  readonly round: number;
  readonly waiters: number;
  readonly holdMs: number;
}

const LEASE_MS = 30_000;
const DELETE = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) else return 0 end`;

const { name, ports } = JSON.parse(process.argv[2] ?? '') as {
  readonly name: RedisContender;
  readonly ports: readonly number[];
};
const connect = (port = ports[0]): Redis => new Redis(port ?? 0, '127.0.0.1');
const admin = connect();

function raw(): Acquire {
  const client = connect();
  const digest = createHash('sha1').update(DELETE).digest('hex');
  let tokens = 0;
  return async (key) => {
    const token = `token-${String(tokens++)}`;
    if ((await client.set(key, token, 'PX', LEASE_MS, 'NX')) !== 'OK') throw new Error(`${key} is taken`);
    return () => client.evalsha(digest, 1, key, token);
  };
}

function commandsAlone(): Acquire {
  const client = connect();
  let owners = 0;
  return async (key) => {
    const lock = lockName('alone:', key);
    const owner = `abcdefghijklmnopqrstuv-${String(owners++)}`;
    if (Number(await client.evalsha(scripts.claim.digest, 1, lock, owner, '-', LEASE_MS, 'e', 1, 1)) <= 0)
      throw new Error(`${key} is taken`);
    return () => client.hdel(lock, owner);
  };
}

function own(backend: LockBackend): Acquire {
  const locks = createLocks(backend, { leaseMs: LEASE_MS });
  return async (key) => {
    const lease = await locks.acquire(key);
    return () => lease.release();
  };
}

function semaphore(): Acquire {
  const client = connect();
  return async (key) => {
    const mutex = new Mutex(client, key, { lockTimeout: LEASE_MS, acquireTimeout: 60_000 });
    await mutex.acquire();
    return () => mutex.release();
  };
}

function redlock4(on: readonly number[]): Acquire {
  const redlock = new Redlock4(on.map(connect), { retryCount: 10_000 });
  return async (key) => {
    const lock = await redlock.lock(key, LEASE_MS);
    return () => lock.unlock();
  };
}

function redlock5(): Acquire {
  const redlock = new Redlock5([connect()], { retryCount: 10_000 });
  redlock.on('error', () => undefined);
  return async (key) => {
    const lock = await redlock.acquire([key], LEASE_MS);
    return () => lock.release();
  };
}

const contenders: Readonly<Record<RedisContender, () => Acquire>> = {
  'raw: SET NX PX, EVALSHA': raw,
  'raw, once more': raw,
  'the commands of /redis alone': commandsAlone,
  'quorate /redis': () => own(redisBackend(connect())),
  'redis-semaphore 6.0': semaphore,
  'redlock 4.2': () => redlock4(ports.slice(0, 1)),
  'redlock 5 beta': redlock5,
  'quorate /redlock, 3 servers': () => own(redlockBackend(ports.map(connect))),
  'redlock 4.2, 3 servers': () => redlock4(ports),
};

/** The result of one hand-over. */
export interface HandOver {
  readonly totalMs: number;
  readonly meanGapMs: number;
  readonly maxGapMs: number;
  /** Pairs of waiters that were not served in the order in which they came. */
  readonly inversions: number;
  /** The number of commands sent to the first server. */
  readonly commands: number;
}

/**
 * Counts the commands that this process sends to the first server, until it is asked for the number. The server itself
 * cannot tell, because it also counts the commands that a script calls.
 */
function countSent(): () => number {
  const { prototype } = Redis;
  const send = Object.getOwnPropertyDescriptor(prototype, 'sendCommand')?.value as Redis['sendCommand'];
  let sent = 0;
  prototype.sendCommand = function (this: Redis, ...args) {
    if (this !== admin && this.options.port === ports[0]) sent++;
    return send.apply(this, args);
  };
  return () => {
    prototype.sendCommand = send;
    return sent;
  };
}

/** Lets waiters queue behind a holder, one after the other, and then pass the lock from hand to hand. */
async function handOver({ round, waiters, holdMs }: Queue): Promise<HandOver> {
  const key = `${name}-hand-over-${String(round)}`;
  const release = await acquire(key);
  const order: number[] = [];
  const gaps: number[] = [];
  let freeAtMs = 0;
  const waits = Array.from({ length: waiters }, async (_, place) => {
    await sleep(systemRuntime, place * 3);
    const give = await acquire(key);
    const nowMs = systemRuntime.monotonic();
    gaps.push(nowMs - freeAtMs);
    order.push(place);
    await sleep(systemRuntime, holdMs);
    freeAtMs = systemRuntime.monotonic();
    await give();
  });
  await sleep(systemRuntime, waiters * 3 + 50);
  const sent = countSent();
  const startMs = systemRuntime.monotonic();
  freeAtMs = startMs;
  await release();
  await Promise.all(waits);
  const totalMs = systemRuntime.monotonic() - startMs;
  const commands = sent();
  let inversions = 0;
  for (let a = 0; a < order.length; a++)
    for (let b = a + 1; b < order.length; b++) if ((order[a] ?? 0) > (order[b] ?? 0)) inversions++;
  return {
    totalMs,
    ...gapsOf(gaps),
    inversions: inversions / ((waiters * (waiters - 1)) / 2),
    commands,
  };
}

/** The limit of a hand-over: one connection publishes, and another receives it. */
async function publishes({ waiters, holdMs }: Queue): Promise<HandOver> {
  const [sends, hears] = [connect(), connect()];
  await hears.subscribe('hand-over');
  const gaps: number[] = [];
  const startMs = systemRuntime.monotonic();
  for (let count = 0; count < waiters; count++) {
    await sleep(systemRuntime, holdMs);
    const heard = once(hears, 'message');
    const saidAtMs = systemRuntime.monotonic();
    await sends.publish('hand-over', 'yours');
    await heard;
    gaps.push(systemRuntime.monotonic() - saidAtMs);
  }
  const totalMs = systemRuntime.monotonic() - startMs;
  sends.disconnect();
  hears.disconnect();
  return { totalMs, ...gapsOf(gaps), inversions: 0, commands: waiters };
}

const gapsOf = (gaps: readonly number[]): Pick<HandOver, 'meanGapMs' | 'maxGapMs'> => ({
  meanGapMs: gaps.reduce((sum, gap) => sum + gap, 0) / gaps.length,
  maxGapMs: Math.max(...gaps),
});

// The scripts of the limits must be loaded first; the others load theirs by themselves.
for (const text of [DELETE, scripts.claim.text, scripts.release.text]) await admin.script('LOAD', text);
const acquire = contenders[name]();
serve(
  async (worker) => (await acquire(`${name}-${String(worker)}`))(),
  (question) => (name.startsWith('raw') ? publishes : handOver)(question as Queue),
);
