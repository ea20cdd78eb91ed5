import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { once } from '@quorate/distributed-lock/cron';
import { etcdBackend } from '@quorate/distributed-lock/etcd';
import * as mysql from '@quorate/distributed-lock/mysql';
import * as postgres from '@quorate/distributed-lock/postgres';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redlockBackend } from '@quorate/distributed-lock/redlock';
import { LockMachine, replicatedLockSpace } from '@quorate/distributed-lock/replicated-log';
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgListener } from '@quorate/sql/pg';
import { cuttingRelay, isolated } from '@quorate/testing';
import { createBrokerLink, createTransport } from '@quorate/transport';
import { redisBus } from '@quorate/transport/redis';
import { Redis } from 'ioredis';
import { etcdAt } from '../../silence/clients.js';
import type { Row, Site } from '../../silence/row.js';

const pause = () => sleep(systemRuntime, 100);

/** A listener keeps a connection of the pool until its owner closes it, so the service closes it with its locks. */
const listeners = new WeakMap<Site, ReturnType<typeof pgListener>>();

/** A service that always wants to lead, and runs a scheduled job as its work. */
export function locksRow(
  row: Omit<Row, 'parts' | 'start'> & { readonly parts?: readonly string[] },
  open: (site: Site) => LockBackend | Promise<LockBackend>,
): Row {
  return {
    ...row,
    parts: ['Locks', 'Election', 'LockBackend', ...(row.parts ?? [])],
    async start(site) {
      const { name, leaseMs, copy, tell } = site;
      // With more attempts, some backends recover before anybody has to be told.
      const locks = createLocks(await open(site), { leaseMs, attempts: 1, onError: tell });
      const election = locks.election(name);
      let isClosed = false;
      let jobs = 0;
      const repeat = async (step: () => Promise<unknown>, isDone = () => false) => {
        while (!isClosed && !isDone()) {
          await step().catch(tell);
          await pause();
        }
      };
      void repeat(async () => election.leadership ?? election.campaign());
      return {
        health: () => locks.health(),
        close(options) {
          isClosed = true;
          return Promise.all([locks.close(options), listeners.get(site)?.close()]);
        },
        work() {
          let hasRun = false;
          const job = () => void (hasRun = true);
          void repeat(
            () => once(locks, `${name}/${copy}/${++jobs}`, job, { atLeastMs: 0 }),
            () => hasRun,
          );
          return Promise.resolve(() => hasRun && election.leadership !== undefined);
        },
      };
    },
  };
}

function redisAt(url: string, { defer }: Site, options: { socketTimeout?: number } = {}): Redis {
  const client = new Redis(url, options).on('error', () => undefined);
  defer(() => client.disconnect());
  return client;
}

async function migrated({ db, directDb }: Site) {
  await migrate(directDb(), postgres.lockSchema);
  return db();
}

/** Three servers, whose relays fall silent together. */
const threeServers: Row['server'] = async (defer) => {
  const servers = await Promise.all([1, 2, 3].map(() => isolated('redis')));
  for (const server of servers) defer(() => server.stop());
  const relays = await Promise.all(servers.map(({ url }) => cuttingRelay(url)));
  const all = (what: 'cut' | 'freeze' | 'thaw' | 'vanish' | 'close') => async () => {
    await Promise.all(relays.map(async (relay) => relay[what]()));
  };
  return {
    url: relays.map(({ url }) => url).join(),
    directUrl: servers.map(({ url }) => url).join(),
    cut: () => void all('cut')(),
    freeze: () => void all('freeze')(),
    thaw: () => void all('thaw')(),
    vanish: all('vanish'),
    close: all('close'),
    [Symbol.asyncDispose]: all('close'),
  };
};

/** Three nodes that talk over Redis. Only the first is behind the relay, and its client has no `socketTimeout`. */
async function logOverRedis(site: Site): Promise<LockBackend> {
  const voters = ['a', 'b', 'c'];
  const start = async (id: string, url: string) => {
    const bus = redisBus(redisAt(url, site));
    const transport = createTransport(createBrokerLink({ self: id, clusterId: site.name, bus }));
    const machine = new LockMachine();
    const log = await startNode({
      core: (recovered, seed) => createRaft({ id, seed, recovered, membership: { voters, learners: [] } }),
      codec: raftCodec({ group: 'locks' }),
      transport,
      storage: createMemoryLog(),
      stateMachine: machine,
    });
    const space = replicatedLockSpace({ log, machine });
    site.defer(async () => {
      await space.close();
      await log.close();
      await transport.close({ drainMs: 0 });
    });
    await transport.start();
    return space;
  };
  const [near] = await Promise.all([
    start('a', site.url),
    start('b', site.directUrl),
    start('c', site.directUrl),
  ]);
  return near.backend();
}

export const rows: Row[] = [
  locksRow({ backend: 'redis', server: 'redis', takeover: {} }, (site) =>
    redisBackend(redisAt(site.url, site, { socketTimeout: site.timeoutMs })),
  ),
  locksRow({ backend: 'redlock', server: threeServers }, (site) =>
    redlockBackend(site.url.split(',').map((url) => redisAt(url, site, { socketTimeout: site.timeoutMs }))),
  ),
  locksRow({ backend: 'etcd', server: 'etcd', takeover: {} }, ({ url, timeoutMs, defer }) =>
    etcdBackend({ client: etcdAt(url, defer), timeoutMs }),
  ),
  locksRow({ backend: 'postgres, lease rows', server: 'postgres', takeover: {} }, async (site) =>
    postgres.leaseRowBackend(await migrated(site)),
  ),
  locksRow({ backend: 'postgres, lease rows with a listener', server: 'postgres' }, async (site) => {
    const { timeoutMs, tell } = site;
    const listener = pgListener(site.pgPool(), { pingMs: timeoutMs, timeoutMs, onError: tell });
    listeners.set(site, listener);
    site.defer(() => listener.close());
    return postgres.leaseRowBackend(await migrated(site), { listener });
  }),
  locksRow({ backend: 'postgres, session locks', server: 'postgres', takeover: {} }, async (site) =>
    postgres.sessionLockBackend(await migrated(site), { timeoutMs: site.timeoutMs }),
  ),
  locksRow({ backend: 'mysql, lease rows', server: 'mysql', takeover: {} }, async (site) =>
    mysql.leaseRowBackend(await migrated(site)),
  ),
  locksRow({ backend: 'mysql, named locks', server: 'mysql', takeover: {} }, ({ db, timeoutMs }) =>
    mysql.namedLockBackend(db(), { timeoutMs }),
  ),
  locksRow(
    { parts: ['ReplicatedLockSpace'], backend: 'replicated-log over redis', server: 'redis' },
    logOverRedis,
  ),
  {
    parts: ['PgListener'],
    backend: 'postgres',
    server: 'postgres',
    async start({ pgPool, directDb, timeoutMs, tell }) {
      const listener = pgListener(pgPool(), { pingMs: timeoutMs, timeoutMs, onError: tell });
      let [sent, known] = [0, 0];
      await listener.listen('news', (payload) => (known = Number(payload)), { missed: () => (known = sent) });
      return {
        health: () => listener.health(),
        close: () => listener.close(),
        async work() {
          await directDb().query(`notify news, '${++sent}'`);
          return () => known === sent;
        },
      };
    },
  },
];
