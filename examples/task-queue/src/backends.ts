import type { LockBackend } from '@quorate/distributed-lock';
import { etcdBackend } from '@quorate/distributed-lock/etcd';
import { leaseRowBackend as mysqlLeaseRows } from '@quorate/distributed-lock/mysql';
import { leaseRowBackend as optimisticLeaseRows } from '@quorate/distributed-lock/optimistic';
import { leaseRowBackend, lockSchema } from '@quorate/distributed-lock/postgres';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redlockBackend } from '@quorate/distributed-lock/redlock';
import { LockMachine, replicatedLockSpace } from '@quorate/distributed-lock/replicated-log';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { createTransport, type Link } from '@quorate/transport';
import { errorCode, randomId, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { Etcd3 } from 'etcd3';
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import { SqlRow, type TaskRow, VersionedRow } from './store.ts';

/** The settings with which a worker reaches the lock. */
interface Settings {
  /** The addresses of the servers, none for raft. */
  readonly urls: readonly string[];
  /** For raft: the folder of the logs, the names of all workers, and this worker's link to the others. */
  readonly directory: string;
  readonly voters: readonly string[];
  readonly link: Link;
}

/** A kind of lock that the workers can use. */
export interface Backend {
  /** The server that it needs; none where the workers are the servers. */
  readonly service: 'etcd' | 'mysql' | 'postgres' | 'redis' | undefined;
  /** The number of independent servers that it needs, if more than one. */
  readonly servers?: number;
  /** Keeps the tasks, and keeps former holders from them; by default in memory, by the fence. */
  row?(urls: readonly string[]): Promise<TaskRow>;
  connect(settings: Settings): Promise<LockBackend>;
}

/** All that `--backend` takes. */
export const backends: Readonly<Record<string, Backend>> = {
  raft: { service: undefined, connect: connectRaft },
  etcd: {
    service: 'etcd',
    connect: ({ urls, directory }) =>
      Promise.resolve(etcdBackend({ client: new Etcd3({ hosts: [...urls] }), prefix: `${directory}/` })),
  },
  optimistic: {
    service: 'postgres',
    connect: async ({ urls: [url] }) => optimisticLeaseRows(await migrated(postgres(url))),
    row: ([url]) => SqlRow.create(postgres(url), `task_queue_${randomId(systemRuntime)}`),
  },
  postgres: {
    service: 'postgres',
    connect: async ({ urls: [url] }) => leaseRowBackend(await migrated(postgres(url))),
  },
  mysql: {
    service: 'mysql',
    connect: async ({ urls: [url = ''] }) => mysqlLeaseRows(await migrated(mysqlDatabase(createPool(url)))),
  },
  redis: {
    service: 'redis',
    connect: ({ urls: [url = ''] }) => Promise.resolve(redisBackend(new Redis(url))),
  },
  redlock: {
    service: 'redis',
    servers: 3,
    connect: ({ urls }) => Promise.resolve(redlockBackend(urls.map((url) => new Redis(url)))),
    row: () => Promise.resolve(new VersionedRow()),
  },
};

function postgres(url: string | undefined): SqlDatabase {
  return pgDatabase(new Pool({ connectionString: url }));
}

async function migrated(db: SqlDatabase): Promise<SqlDatabase> {
  await migrate(db, lockSchema);
  return db;
}

/** This worker is one of the nodes that keep the lock. */
async function connectRaft({ voters, link, directory }: Settings): Promise<LockBackend> {
  const id = link.self;
  const transport = createTransport(link);
  const machine = new LockMachine();
  const log = await startNode({
    core: (recovered, seed) => createRaft({ id, seed, recovered, membership: { voters, learners: [] } }),
    codec: raftCodec({ group: 'task-queue' }),
    transport,
    storage: createFileLog({ directory: `${directory}/${id}` }),
    stateMachine: machine,
    // While a worker is frozen or starts again, the others may lack a leader for some time.
    onError(error) {
      if (errorCode(error.cause) !== 'NOT_LEADER') console.error(error);
    },
  });
  const space = replicatedLockSpace({ log, machine });
  await transport.start();
  return space.backend();
}
