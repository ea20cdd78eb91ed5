// @tier slow
import { createLocks, type Lease } from '@quorate/distributed-lock';
import { redisBackend, type RedisClient } from '@quorate/distributed-lock/redis';
import { type Instance, isolated, type RedisCluster, startRedisCluster } from '@quorate/testing';
import { Cluster, Redis } from 'ioredis';
import OldestIoredis from 'ioredis-oldest';
import { Cluster as ValkeyCluster } from 'iovalkey';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';

interface Node {
  readonly server: Instance;
  readonly id: string;
  readonly admin: Redis;
}
interface Shard {
  primary: Node;
  replica: Node;
}

let cluster: RedisCluster;
let shards: [Shard, Shard];
const ends: (() => unknown)[] = [];

const eventually = (check: () => Promise<unknown>): Promise<unknown> =>
  vi.waitFor(check, { timeout: 120_000 });

async function nodeOf(server: Instance): Promise<Node> {
  const admin = new Redis(server.url);
  ends.push(() => admin.disconnect());
  await admin.config('SET', 'repl-diskless-sync-delay', '0');
  await admin.config('SET', 'cluster-allow-replica-migration', 'no');
  return { server, admin, id: String(await admin.call('CLUSTER', 'MYID')) };
}

/** Waits until all nodes know the roles, and the replicas follow. */
async function settled(): Promise<void> {
  const nodes = shards.flatMap(({ primary, replica }) => [primary, replica]);
  for (const { primary, replica } of shards) {
    const role = new RegExp(`^${replica.id} .*slave ${primary.id}`, 'm');
    for (const { admin } of nodes)
      await eventually(async () => expect(await admin.call('CLUSTER', 'NODES')).toMatch(role));
    await eventually(async () => expect(await primary.admin.info('replication')).toContain('state=online'));
  }
}

beforeAll(async () => {
  cluster = await startRedisCluster(2);
  shards = (await Promise.all(
    cluster.masters.map(async (master) => {
      const server = await isolated('redis', { settings: { 'cluster-enabled': 'yes' } });
      const [primary, replica] = [await nodeOf(master), await nodeOf(server)];
      ends.push(() => server.stop());
      const [, bus = ''] = await primary.admin.config('GET', 'cluster-port');
      await replica.admin.call('CLUSTER', 'MEET', '127.0.0.1', master.port, bus);
      await eventually(() => replica.admin.call('CLUSTER', 'REPLICATE', primary.id));
      return { primary, replica };
    }),
  )) as typeof shards;
  await settled();
});
afterAll(async () => {
  for (const end of ends) await end();
  await cluster[Symbol.asyncDispose]();
});

const CLIENTS = {
  'ioredis 5.0': () => new OldestIoredis.Cluster([...cluster.nodes]),
  'ioredis 6.2': () => new Cluster([...cluster.nodes]),
  'ioredis 6.2 with a keyPrefix': () => new Cluster([...cluster.nodes], { keyPrefix: 'shop:' }),
  'ioredis 6.2 with automatic pipelines': () =>
    new Cluster([...cluster.nodes], { enableAutoPipelining: true }),
  iovalkey: () => new ValkeyCluster([...cluster.nodes]),
} satisfies Record<string, () => RedisClient>;

/** Each client reads the same lock, and has no other traffic from which it could learn that a slot has moved. */
function holdWithEach(key: string, timeoutMs = 60_000): Promise<Lease[]> {
  return Promise.all(
    Object.values(CLIENTS).map((connect) => {
      const client = connect();
      const locks = createLocks(redisBackend(client, { wait: { replicas: 1, timeoutMs } }), {
        leaseMs: 600_000,
        attempts: 100,
      });
      ends.unshift(() => locks.close().then(() => client.disconnect()));
      return locks.rw(key).read();
    }),
  );
}

const renewAll = async (leases: readonly Lease[]): Promise<unknown> => {
  const outcomes = await Promise.all(leases.map((lease) => lease.extend().then(() => 'held', String)));
  return Object.fromEntries(Object.keys(CLIENTS).map((name, at) => [name, outcomes[at]]));
};
const all = (outcome: unknown): unknown =>
  Object.fromEntries(Object.keys(CLIENTS).map((name) => [name, outcome]));

/** Moves the keys of a lock to the other shard, and returns the function that hands over their slot. */
async function beginMove(key: string): Promise<{ to: Shard; finish: () => Promise<void> }> {
  const slot = Number(await shards[0].primary.admin.call('CLUSTER', 'KEYSLOT', key));
  const [from, to] = slot < 8_192 ? shards : [shards[1], shards[0]];
  await to.primary.admin.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', from.primary.id);
  await from.primary.admin.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', to.primary.id);
  const keys = (await from.primary.admin.call('CLUSTER', 'GETKEYSINSLOT', slot, 10)) as string[];
  await from.primary.admin.call(
    'MIGRATE',
    '127.0.0.1',
    to.primary.server.port,
    '',
    0,
    60_000,
    'KEYS',
    ...keys,
  );
  const finish = async (): Promise<void> => {
    for (const { primary } of [to, from])
      await primary.admin.call('CLUSTER', 'SETSLOT', slot, 'NODE', to.primary.id);
  };
  return { to, finish };
}

it('a lock with `wait` is renewed while its slot moves, and afterwards', async () => {
  const leases = await holdWithEach('moving');
  const { to, finish } = await beginMove('moving');
  await to.primary.admin.script('FLUSH');
  expect(await renewAll(leases)).toEqual(all('held'));
  await finish();
  expect(await renewAll(leases)).toEqual(all('held'));
});

it('after a redirect, WAIT counts the replicas of the node that wrote', async () => {
  const leases = await holdWithEach('counted', 500);
  const { to, finish } = await beginMove('counted');
  async function renewWithoutReplica(): Promise<unknown> {
    await to.replica.server.pause();
    return renewAll(leases).finally(() => to.replica.server.resume());
  }
  const unconfirmed = all(expect.stringContaining('0 of 1 replicas confirmed'));
  expect(await renewWithoutReplica()).toEqual(unconfirmed);
  // Valkey hands a slot over only while the replicas answer.
  await finish();
  expect(await renewWithoutReplica()).toEqual(unconfirmed);
});

it('a lock with `wait` is renewed after a planned failover', async () => {
  const leases = await holdWithEach('failover');
  for (const shard of shards) {
    const { primary, replica } = shard;
    // A replica gives up a failover after 5 seconds.
    await expect
      .poll(
        async () => {
          await replica.admin.call('CLUSTER', 'FAILOVER').catch(() => undefined);
          return replica.admin.info('replication');
        },
        { interval: 1_000 },
      )
      .toContain('role:master');
    Object.assign(shard, { primary: replica, replica: primary });
    await settled();
  }
  expect(await renewAll(leases)).toEqual(all('held'));
});
