// A process that takes a lock, says so, writes under its fence, releases when it is told to, and runs until it is
// killed.
import { createLocks, type LockBackend, StaleFenceError } from '@quorate/distributed-lock';
import { etcdBackend } from '@quorate/distributed-lock/etcd';
import * as mysql from '@quorate/distributed-lock/mysql';
import * as postgres from '@quorate/distributed-lock/postgres';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { redlockBackend } from '@quorate/distributed-lock/redlock';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { endWithParent } from '@quorate/testing/child';
import { Etcd3 } from 'etcd3';
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import { guardedPut } from './etcd-worlds.js';
import { guardedWrite } from './redis-worlds.js';

/** The first argument of the process, as JSON. */
export interface HolderTask {
  /** For Redlock several, with spaces between them. */
  readonly url: string;
  readonly backend: 'leases' | 'session' | 'redis' | 'redlock' | 'etcd';
  readonly key: string;
  readonly leaseMs: number;
}

/** The messages of the process. */
export type HolderMessage =
  | { readonly type: 'held'; readonly fence: number; readonly owner: string }
  | { readonly type: 'wrote'; readonly accepted: boolean; readonly held: boolean }
  | { readonly type: 'released'; readonly result: string; readonly aborted: boolean };

/** The lock, and the resource that it protects: a write is accepted or refused by its fence. */
interface Side {
  readonly backend: LockBackend;
  readonly write: (fence: number) => Promise<boolean>;
}

const { url, backend, key, leaseMs } = JSON.parse(process.argv[2] ?? '') as HolderTask;

function sql(kind: 'leases' | 'session'): Side {
  const onPostgres = url.startsWith('postgres');
  const db = onPostgres
    ? pgDatabase(new Pool({ connectionString: url }).on('error', () => undefined))
    : mysqlDatabase(createPool({ uri: url }));
  const { leaseRowBackend, fenceGuard } = onPostgres ? postgres : mysql;
  const session = onPostgres ? postgres.sessionLockBackend : mysql.namedLockBackend;
  return {
    backend: kind === 'leases' ? leaseRowBackend(db) : session(db),
    write: (fence) =>
      db
        .transaction(async (tx) => {
          await fenceGuard(tx, key, fence);
          await tx.query(`update protected set writer = 'holder'`);
        })
        .then(
          () => true,
          (error: unknown) => {
            if (!(error instanceof StaleFenceError)) throw error;
            return false;
          },
        ),
  };
}

const sides: Readonly<Record<HolderTask['backend'], () => Side>> = {
  leases: () => sql('leases'),
  session: () => sql('session'),
  redis: () => {
    const client = new Redis(url);
    return { backend: redisBackend(client), write: (fence) => guardedWrite(client, key, fence) };
  },
  redlock: () => ({
    backend: redlockBackend(
      url.split(' ').map((one) => new Redis(one)),
      { nodeTimeoutMs: 10_000 },
    ),
    // There is no fence that could refuse the write: a holder can only check whether it still is one.
    write: () => Promise.resolve(lease.held),
  }),
  etcd: () => {
    const client = new Etcd3({ hosts: url });
    return { backend: etcdBackend({ client }), write: (fence) => guardedPut(client, key, fence) };
  },
};

// Nothing that a test starts may outlive it.
endWithParent();
const side = sides[backend]();
// An attempt has a third of the lease, which may be too little for a process that has just started.
const locks = createLocks(side.backend, { leaseMs, attempts: 1_000 });
const lease = await locks.acquire(key);
const fence = locks.capabilities.fencing === 'none' ? 0 : lease.fence;
const tell = (message: HolderMessage): void => void process.send?.(message);
process.on('message', (what) => {
  const { held } = lease;
  if (what === 'release') {
    const { aborted } = lease.signal;
    void lease.release().then((result) => tell({ type: 'released', result, aborted }));
  } else void side.write(fence).then((accepted) => tell({ type: 'wrote', accepted, held }));
});
tell({ type: 'held', fence, owner: lease.owner });
