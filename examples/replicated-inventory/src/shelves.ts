// The stock in each mode. All modes have the same `read` and `write`, but only some can refuse a sale because somebody else
// was quicker. The others keep orders in a form in which no sale overwrites another.
import { join } from 'node:path';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { ReplicatedLogError, startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import {
  type MultiPrimaryReplicated,
  type ReadLevel,
  type Replicated,
  replicate,
} from '@quorate/replication-adapters';
import {
  backup,
  folderStorage,
  type NodeData,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { errorCode, retry, systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import type { Transport } from '@quorate/transport';
import { Pool } from 'pg';
import {
  type Article,
  ARTICLES,
  CUSTOMERS,
  type LogTask,
  type Settings,
  type Status,
  type Stock,
  STOCK,
} from './protocol.js';

const NEW: Article = { left: STOCK, orders: [] };

export interface Shelves {
  /** Sells one piece. Resolves when the order is confirmed, or with `undefined` if nothing is left. */
  sell(article: string, order: string, customer: number): Promise<{ readonly degraded: boolean } | undefined>;
  count(): Promise<Stock>;
  /** Undefined if the mode has no primary. */
  status?(): Status;
  /** Only in the mode consensus. */
  run?(task: LogTask): Promise<void>;
}

export async function openShelves(
  settings: Settings,
  transport: Transport,
  takenBack: (orders: readonly string[]) => void,
): Promise<Shelves> {
  const { mode, members, databaseUrl } = settings;
  if (mode === 'consensus') {
    const log = await startLog(settings, transport);
    return {
      ...withVersions(await replicate<Article>({ mode, log })),
      run: (task) => run(task, log, settings),
    };
  }
  const store = await sqlStore(pgDatabase(new Pool({ connectionString: databaseUrl })));
  const common = { members, transport, store };
  const antiEntropyMs = 1_000;
  if (mode === 'multi-primary')
    return withSets(await replicate({ ...common, mode, antiEntropyMs }), settings);
  if (mode === 'quorum')
    return withLists(await replicate({ ...common, mode, antiEntropyMs }), settings, 'newest');
  if (mode === 'causal') return withLists(await replicate({ ...common, mode }), settings, 'eventual');
  const stock = await replicate<Article>({
    ...common,
    mode: 'primary',
    ack: mode,
    degradeAfterMs: 200,
    onLostWrites: (writes) => {
      takenBack(writes.flatMap(({ value }) => value?.orders.at(-1) ?? []));
    },
  });
  return { ...withVersions(stock), status: () => stock.status() };
}

/** Each article is one value. A sale writes it only if no other service has changed it meanwhile. */
function withVersions(stock: Replicated<Article>): Shelves {
  return {
    async sell(article, order) {
      const { value = NEW, version } = await stock.read(article);
      if (value.left === 0) return undefined;
      const next = { left: value.left - 1, orders: [...value.orders, order] };
      return stock.write(article, next, { ifVersion: version, timeoutMs: 2_000 });
    },
    async count() {
      const articles = await Promise.all(
        ARTICLES.map(async (article) => [article, (await stock.read(article)).value ?? NEW] as const),
      );
      return Object.fromEntries(articles);
    },
  };
}

/** The orders of an article are a set that merges by itself. Each service sells only its share of the stock. */
function withSets(stock: MultiPrimaryReplicated<unknown>, { self, members }: Settings): Shelves {
  return {
    async sell(article, order) {
      const orders = stock.set<string>(article);
      const own = (await orders.values()).filter((one) => one.startsWith(`${self}-`));
      // The other customers of this service may be buying at this moment.
      return own.length + CUSTOMERS <= STOCK / members.length ? orders.add([order]) : undefined;
    },
    count: () => each((article) => stock.set<string>(article).values()),
  };
}

/** Each customer has a list and a share of the stock, so that nobody writes the same key at the same time. */
function withLists(stock: Replicated<string[]>, { self, members }: Settings, level: ReadLevel): Shelves {
  const keyOf = (article: string, service: string, customer: number): string =>
    `${article} ${service} ${String(customer)}`;
  return {
    async sell(article, order, customer) {
      const key = keyOf(article, self, customer);
      const { value = [] } = await stock.read(key, { level });
      if (value.length >= STOCK / members.length / CUSTOMERS) return undefined;
      return stock.write(key, [...value, order], { timeoutMs: 2_000 });
    },
    count: () =>
      each(async (article) => {
        const keys = members.flatMap((service) =>
          Array.from({ length: CUSTOMERS }, (_, customer) => keyOf(article, service, customer)),
        );
        return (await Promise.all(keys.map((key) => stock.read(key)))).flatMap(({ value = [] }) => value);
      }),
  };
}

async function each(ordersOf: (article: string) => Promise<readonly string[]>): Promise<Stock> {
  const articles = await Promise.all(
    ARTICLES.map(async (article) => {
      const orders = [...(await ordersOf(article))].sort();
      return [article, { left: STOCK - orders.length, orders }] as const;
    }),
  );
  return Object.fromEntries(articles);
}

/** Backs up or restores a log, and tries again while it has no leader. */
function run(task: LogTask, log: NodeData, { folder }: Settings): Promise<void> {
  const storage = folderStorage(join(folder, 'backup'));
  const attempt = async (number: number): Promise<void> => {
    if (task === 'back up') {
      await backup(log, storage);
      await verifyBackup(storage, log);
      return;
    }
    await restore(storage, log).catch((error: unknown) => {
      // An earlier attempt was complete, and only its last answer got lost.
      if (number === 1 || errorCode(error) !== 'STORE_NOT_EMPTY') throw error;
    });
  };
  return retry(systemRuntime, attempt, {
    attempts: 15,
    retryable: (error) => error instanceof ReplicatedLogError,
  });
}

async function startLog({ self, members, folder }: Settings, transport: Transport) {
  const log = await startNode({
    core: (recovered, seed) =>
      createRaft({ id: self, membership: { voters: members, learners: [] }, recovered, seed }),
    codec: raftCodec({ group: 'inventory' }),
    transport,
    storage: createFileLog({ directory: join(folder, self) }),
    stateMachine: new KvMachine(),
  });
  await transport.start();
  return log;
}
