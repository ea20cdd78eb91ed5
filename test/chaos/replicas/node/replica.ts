// Opens a replica as the manual does, with default options.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { founding, joining, startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { type ReplicaStore, replicate, type Replicated } from '@quorate/replication-adapters';
import { type BackupStorage, restore } from '@quorate/replication-adapters/backup';
import { redisStore } from '@quorate/replication-adapters/redis';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import type { Transport } from '@quorate/transport';
import type { Settings } from './protocol.js';

interface Parts {
  readonly transport: Transport;
  readonly backups: BackupStorage;
  readonly onError: (error: unknown) => void;
}

interface Replica {
  readonly node: Replicated<string>;
  leads(): boolean;
  compacted(): Promise<number>;
  closeStore(): unknown;
}

export function openReplica(settings: Settings, parts: Parts): Promise<Replica> {
  return settings.mode === 'consensus' ? overLog(settings, parts) : onStore(settings, parts);
}

async function onStore(settings: Settings, { transport, backups, onError }: Parts): Promise<Replica> {
  const { self, mode, members, founders, restores } = settings;
  const { store, close } = await openStore(settings);
  if (restores) await restore(backups, store);
  const options = { members, join: !founders.includes(self), transport, store, onError };
  // No overload takes a union of all modes.
  const node = await replicate<string>({ mode: mode as 'primary', ...options });
  return {
    node,
    leads: () => node.status().role === 'primary',
    async compacted() {
      const { notes } = await store.load();
      return notes === '' ? 0 : (JSON.parse(notes) as { compacted: number }).compacted;
    },
    closeStore: close,
  };
}

async function overLog(settings: Settings, { transport, backups, onError }: Parts): Promise<Replica> {
  const { self, founders, folder, disk, restores } = settings;
  const membership = founders.includes(self) ? founding(founders) : joining();
  const storage = createFileLog({ directory: join(folder, disk) });
  const log = await startNode({
    core: (recovered, seed) => createRaft({ id: self, seed, recovered, membership }),
    codec: raftCodec({ group: 'chaos' }),
    transport,
    storage,
    stateMachine: new KvMachine(),
    onError,
  });
  await transport.start();
  if (restores) await restore(backups, log);
  return {
    node: await replicate<string>({ mode: 'consensus', log, onError }),
    leads: () => log.status().leader === self,
    // A leader that has sent a snapshot keeps its entries for a while, so its first entry would not tell.
    compacted: async () => (await storage.openSnapshot())?.meta.index ?? 0,
    closeStore: () => log.close(),
  };
}

async function openStore(settings: Settings): Promise<{ store: ReplicaStore; close: () => unknown }> {
  const { url, folder, disk: name } = settings;
  // SQLite's native module cannot be bundled, and a node starts faster with only its own driver.
  const load = createRequire(settings.driversFrom);
  switch (settings.store) {
    case 'sqlite': {
      const file = new (load('better-sqlite3'))(join(folder, `${name}.db`));
      file.pragma('journal_mode = wal');
      return { store: await sqlStore(sqliteDatabase(file)), close: () => file.close() };
    }
    case 'postgres': {
      const pool = new (load('pg').Pool)({ connectionString: url });
      return { store: await sqlStore(pgDatabase(pool), { name }), close: () => pool.end() };
    }
    case 'mysql': {
      const pool = load('mysql2/promise').createPool(url);
      return { store: await sqlStore(mysqlDatabase(pool), { name }), close: () => pool.end() };
    }
    case 'redis': {
      const client = new (load('ioredis').Redis)(url);
      return { store: redisStore(client, { name }), close: () => client.quit() };
    }
  }
}
